namespace DivCo.Platform;

/// <summary>
/// Thrown instead of a result if a GPU has run short of memory in this process. The result may have other bits than usual, and so may all later ones:
/// see <c>GpuAllocator</c>. The tensors that the GPU has computed before are still right, and can be read.
/// </summary>
public sealed class GpuOutOfMemoryException(string message) : Exception(message);
