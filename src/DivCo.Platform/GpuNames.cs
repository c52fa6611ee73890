using System.Collections.Concurrent;

namespace DivCo.Platform;

/// <summary>The names of GPUs in CUDA_VISIBLE_DEVICES. PyTorch counts no GPU if a MIG instance is named like a whole one.</summary>
public static class GpuNames
{
    private static readonly ConcurrentDictionary<Guid, bool> _isMig = [];

    /// <param name="model">The driver's name, such as "NVIDIA A100-SXM4-40GB MIG 1g.5gb".</param>
    public static void Add(Guid gpu, string model) => _isMig[gpu] = model.Contains(" MIG ", StringComparison.Ordinal);

    public static bool IsMig(Guid gpu) => _isMig.GetValueOrDefault(gpu);

    public static string Of(Guid gpu) => IsMig(gpu) ? $"MIG-{gpu}" : $"GPU-{gpu}";
}
