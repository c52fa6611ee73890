namespace DivCo.Training.Children;

/// <summary>The Python that runs users' steps.</summary>
/// <param name="Program">The path of its executable.</param>
/// <param name="Pytorch">The version of its PyTorch.</param>
/// <param name="Cuda">The version of CUDA that this PyTorch was built for. Null if it supports only CPUs.</param>
public sealed record StepPython(string Program, string Pytorch, string? Cuda)
{
    public override string ToString() => $"PyTorch {Pytorch} of {Program}";
}
