namespace DivCo.Platform;

/// <summary>The way for a child process to a GPU that this process has opened.</summary>
/// <param name="Id">The GPU's UUID.</param>
/// <param name="Occupy">Called before a child starts. Its result is disposed after that child has ended.</param>
public sealed record GpuAccess(Guid Id, Func<IDisposable> Occupy);
