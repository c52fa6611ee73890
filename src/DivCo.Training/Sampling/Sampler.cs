using DivCo.Training.Children;

namespace DivCo.Training.Sampling;

/// <summary>
/// The networks of a trial with the averaged weights of one checkpoint. They make samples for rows of the data, on plain arrays. All metrics and
/// pictures come from a sampler, whether the trial has a built-in task or a Python step.
/// </summary>
public abstract class Sampler
{
    /// <summary>Name of the latents of a sample, if the sampler knows them. A request must name them.</summary>
    internal const string Latents = "latents";

    /// <summary>The tensors that the sampler reads and returns.</summary>
    public abstract SampleProbe Probe { get; }

    /// <summary>The networks that compute the features of its images.</summary>
    internal abstract FeatureSource Features { get; }

    /// <summary>The sampler that computes everything on this worker.</summary>
    internal virtual Sampler Alone => this;

    /// <summary>Number of workers that take turns in <see cref="Share"/>.</summary>
    internal virtual int Workers => 1;

    /// <summary>Returns the results of independent jobs, in their order. Other workers of the trial may compute all but the first.</summary>
    /// <param name="compute">Computes one job. It may make samples only with <see cref="Alone"/>.</param>
    internal virtual IEnumerable<SampleResult> Share<T>(
        IEnumerable<T> jobs,
        Func<T, IReadOnlyList<SampleResult>> compute
    ) => jobs.SelectMany(compute);

    /// <summary>Returns a sample for each draw. Batches are computed as their samples are taken. Equal arguments give equal bits.</summary>
    internal abstract IEnumerable<SampleResult> Sample(IEnumerable<Draw> draws, SampleRequest request);

    /// <summary>Returns the sizes of rows that the sampler takes.</summary>
    /// <param name="input">The smallest tensor on the grid that it reads.</param>
    /// <param name="example">A row of any size.</param>
    internal abstract SizeRule FindSizes(RowGrid grid, GridTensor input, DataRow example);

    /// <summary>Returns the results of a Python step's method <c>measure</c> for a batch. Call it on <see cref="Alone"/>.</summary>
    /// <param name="later">The batches that this worker measures next.</param>
    /// <param name="number">Counts the batches from 0. With the seed, it selects the random numbers.</param>
    internal virtual Measures MeasureBatch(DataRow[] rows, IEnumerable<DataRow[]> later, ulong seed, int number) =>
        Measures.None;

    /// <summary>Like <see cref="MeasureBatch"/>, for a whole row and its sample.</summary>
    internal virtual Measures MeasureSample(DataRow row, IReadOnlyList<RowTensor> sample, int number) => Measures.None;

    /// <summary>Returns the metrics that a Python step's method <c>reduce_measures</c> makes of all that this worker has measured.</summary>
    internal virtual Measures Reduce() => Measures.None;
}
