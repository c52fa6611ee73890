using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Torch;

namespace DivCo.Training.Sampling;

/// <summary>
/// The networks of a trial with the averaged weights of one checkpoint. They make samples for rows of the data, on plain arrays. All metrics and
/// pictures come from a sampler, whether the trial has a built-in task or a Python step.
/// </summary>
public abstract class Sampler
{
    /// <summary>The tensors that the sampler reads and returns.</summary>
    public abstract SampleProbe Probe { get; }

    /// <summary>The device on which libtorch computes the features of images. Null if a child Python must compute them.</summary>
    internal abstract ComputeDevice? Device { get; }

    /// <summary>The place for children that compute features or metrics.</summary>
    internal abstract ChildHost Host { get; }

    /// <summary>The sampler that computes everything on this worker.</summary>
    internal virtual Sampler Alone => this;

    /// <summary>Returns the results of independent jobs, in their order. Other workers of the trial may compute some of them.</summary>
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

    /// <summary>Returns the results of a Python step's method <c>measure</c> for a row and its whole sample.</summary>
    /// <param name="position">Selects the random numbers.</param>
    internal virtual Measures Measure(DataRow row, IReadOnlyList<RowTensor> sample, int position) => Measures.None;

    /// <summary>Returns the metrics of a Python step's method <c>reduce_measures</c>. Each has one value, or one for each row.</summary>
    internal virtual Dictionary<string, double[]> Reduce(IReadOnlyList<Measures> rows) => [];

    /// <summary>Returns the features and the layout of each image, for the default metric. All samplers agree on them within rounding.</summary>
    /// <param name="field">The shape of one image, [C, H, W].</param>
    /// <param name="arePhotos">True for ResNet18, and false for the fixed filters.</param>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    internal abstract (float[] Features, float[] Layout)[] Describe(TensorField field, bool arePhotos, float[] images);
}
