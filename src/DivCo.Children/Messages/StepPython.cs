namespace DivCo.Children;

/// <summary>The Python that runs users' steps.</summary>
/// <param name="Program">The path of its executable.</param>
/// <param name="Pytorch">The version of its PyTorch.</param>
/// <param name="Cuda">The version of CUDA that this PyTorch was built for. Null if it supports only CPUs.</param>
/// <param name="NcclProblem">The reason why NCCL couldn't connect all GPUs, with its fix. Null if none is known.</param>
public sealed record StepPython(string Program, string Pytorch, string? Cuda, string? NcclProblem)
{
    public override string ToString() => $"PyTorch {Pytorch} of {Program}";
}
