using System.Globalization;
using System.Numerics;

namespace DivCo.Training.Settings;

/// <summary>
/// The buffers that NCCL allocates on each GPU of the direct route, with the settings of <c>route_libraries.py</c>. The figures are those of GPUs
/// with NVLink, which need most. <c>test_nccl.py</c> compares them with NVIDIA's library.
/// </summary>
internal static class NcclMemory
{
    /// <summary>The variable that limits NCCL's channels.</summary>
    public const string Variable = "NCCL_MAX_CTAS";

    public const string Advice =
        $"on GPUs, {Variable}=2 in the environment of divco shrinks NCCL's buffers to a quarter, and resources.route: grpc needs none";

    private const uint DefaultChannels = 8;
    private const uint MostChannels = 32;

    private const uint DefaultBufferBytes = 2 << 20;

    /// <summary>The memory of a connection besides its buffer.</summary>
    private const long ConnectionBytes = 4 << 20;
    private const long OtherBytes = 1 << 20;

    /// <summary>Returns the bytes on each of so many GPUs.</summary>
    /// <param name="readVariable">Returns the value of an environment variable, or null if it isn't set.</param>
    public static long CountBytes(int gpus, Func<string, string?> readVariable)
    {
        // NCCL's minimum wins over its maximum.
        uint?[] bounds = [Read(Variable) ?? DefaultChannels, Read("NCCL_MIN_CTAS"), Read("NCCL_MIN_NCHANNELS")];
        var channels = BitOperations.RoundUpToPowerOf2(Math.Min(bounds.Max()!.Value, MostChannels));
        var bufferBytes = Read("NCCL_BUFFSIZE") ?? DefaultBufferBytes;

        // Each channel has a connection with each peer, one in a ring, and up to two in a tree.
        var peers = gpus - 1;
        var connections = channels * (peers + 1 + Math.Min(peers, 2));
        return (connections * (bufferBytes + ConnectionBytes)) + OtherBytes;

        uint? Read(string name) =>
            uint.TryParse(readVariable(name), CultureInfo.InvariantCulture, out var value) && value > 0 ? value : null;
    }
}
