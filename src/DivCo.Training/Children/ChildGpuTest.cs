namespace DivCo.Training.Children;

/// <summary>The test of one GPU with the Python that runs users' steps. It needs no libtorch.</summary>
public static class ChildGpuTest
{
    /// <summary>Starts a child that computes something small on a GPU, and waits for its end.</summary>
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
            return e.Message.Split('\n')[0];
        }
    }
}
