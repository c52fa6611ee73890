namespace DivCo.Tasks.Kernels;

/// <summary>
/// Convolutions and norms for float32 tensors with their channels last. The bits of a result depend only on the tensors: neither on the width of the
/// vectors, nor on the threads, nor on the processor. No tensor may be empty.
/// </summary>
internal abstract unsafe class CpuKernels
{
    /// <summary>The kernels for each kind of vector that this processor has, the widest first. Empty without AVX2.</summary>
    public static IReadOnlyList<CpuKernels> Supported { get; } =
    [
        .. Avx512Lanes.IsSupported ? [new CpuKernels<Avx512Lanes>()] : (CpuKernels[])[],
        .. Avx2Lanes.IsSupported ? [new CpuKernels<Avx2Lanes>()] : (CpuKernels[])[],
    ];

    public abstract void Convolve(ConvolutionPlan plan, ConvolutionTensors tensors, Team team);

    public abstract void Normalize(NormShape shape, NormTensors tensors, float* output, Team team);

    public abstract void BackpropagateNorm(NormShape shape, NormTensors tensors, NormGradients gradients, Team team);

    /// <summary>Adds up each channel of values [pixels, channels], as the gradient of a bias needs it.</summary>
    public abstract void SumPixels(float* values, int pixels, int channels, float* sums, Team team);
}

internal sealed unsafe class CpuKernels<T> : CpuKernels
    where T : unmanaged, ILanes<T>
{
    public override void Convolve(ConvolutionPlan plan, ConvolutionTensors tensors, Team team) =>
        TiledConvolution<T>.Run(plan, tensors, team);

    public override void Normalize(NormShape shape, NormTensors tensors, float* output, Team team) =>
        ForEachGroup(shape, tensors, team, (norm, group) =>
        {
            norm.Measure(group);
            norm.Apply(group, output);
        });

    public override void BackpropagateNorm(NormShape shape, NormTensors tensors, NormGradients gradients, Team team) =>
        ForEachGroup(shape, tensors, team, (norm, group) => norm.Backpropagate(group, gradients));

    public override void SumPixels(float* values, int pixels, int channels, float* sums, Team team)
    {
        using var workspace = new Workspace();
        var shape = new NormShape(Groups: 1, pixels, channels, JoinsChannels: false, Slope: 1);
        var tensors = new NormTensors
        {
            Input = values,
            Means = sums,
            Variances = workspace.Take(channels),
        };
        ForEachGroup(shape, tensors, team, (norm, group) => norm.Measure(group));
        for (var channel = 0; channel < channels; channel++)
        {
            sums[channel] *= pixels;
        }
    }

    /// <summary>Gives each thread whole groups if there are enough, so that a group stays in its cache. Otherwise, the threads share each group.</summary>
    private static void ForEachGroup(NormShape shape, NormTensors tensors, Team team, Action<NormGroup<T>, int> work)
    {
        team = team.For(shape.Groups * shape.GroupLength);
        var (outer, inner) = shape.Groups >= team.Size ? (team, Team.One) : (Team.One, team);
        outer.Divide(Part.All(shape.Groups), (_, groups) =>
        {
            using var norm = new NormGroup<T>(shape, tensors, inner);
            for (var group = groups.Start; group < groups.End; group++)
            {
                work(norm, group);
            }
        });
    }
}
