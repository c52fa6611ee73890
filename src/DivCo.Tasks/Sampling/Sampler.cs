namespace DivCo.Tasks.Sampling;

/// <summary>
/// The networks of a built-in task with the averaged weights of one checkpoint. They make samples for rows of the data, on plain arrays. All
/// metrics and pictures of such a task come from a sampler.
/// </summary>
public abstract class Sampler
{
    /// <summary>Name of the latents of a sample.</summary>
    internal const string Latents = "latents";

    /// <summary>True if the samples of one row differ, because the generator has latents.</summary>
    internal abstract bool IsRandom { get; }

    /// <summary>The networks that compute the features of its images.</summary>
    internal abstract FeatureSource Features { get; }

    /// <summary>The sampler that computes everything on this worker.</summary>
    internal virtual Sampler Alone => this;

    /// <summary>Returns the results of independent jobs, in their order. Other workers of the trial may compute all but the first.</summary>
    /// <param name="compute">Computes one job. It may make samples only with <see cref="Alone"/>.</param>
    internal virtual IEnumerable<SampleResult> Share<T>(
        IEnumerable<T> jobs,
        Func<T, IReadOnlyList<SampleResult>> compute
    ) => jobs.SelectMany(compute);

    /// <summary>Returns a sample for each draw. Batches are computed as their samples are taken. Equal arguments give equal bits.</summary>
    internal abstract IEnumerable<SampleResult> Sample(IEnumerable<Draw> draws, SampleRequest request);
}
