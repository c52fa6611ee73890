using DivCo.Formats;

namespace DivCo.Children;

/// <summary>The test of one GPU with the Python that runs users' steps. It needs no libtorch.</summary>
public static class ChildGpuTest
{
    /// <summary>Starts a child without a GPU, and asks it for its versions.</summary>
    /// <exception cref="ChildException">There is no Python, or it has no suitable PyTorch.</exception>
    public static StepPython DescribePython(int gpus, CancellationToken cancel)
    {
        using var child = PythonChild.Start(new ChildHost(HardwareClass: "") { Kill = cancel }, cancel);
        return child.Call(new SetupRole.DescribePython(gpus));
    }

    /// <summary>Starts a child that trains a tiny network on a GPU, and waits for its end.</summary>
    /// <param name="gpu">The GPU's UUID.</param>
    /// <returns>The first line of the reason why the GPU can't be used. Null if it works.</returns>
    public static string? Run(Guid gpu, CancellationToken cancel)
    {
        try
        {
            using var child = PythonChild.Start(new ChildHost(HardwareClass: "") { Gpu = gpu, Kill = cancel }, cancel);
            child.Call(new SetupRole.TestGpu());
            return null;
        }
        catch (ChildException e)
        {
            cancel.ThrowIfCancellationRequested();
            return States.Headline(e.Message);
        }
    }
}
