using System.Buffers.Binary;
using DivCo.Children;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Loops;

/// <summary>
/// The steps of one <see cref="TrainingRole.Train"/>. Through a shared file, the server follows them and can end them early, without a message.
/// The file's first byte asks the children to end. From byte 4 on, each shard has an int32 with the number of steps before its current one.
/// </summary>
/// <param name="first">Number of completed steps before the span.</param>
/// <param name="end">Number of completed steps after the whole span.</param>
internal sealed class StepSpan(int first, int end, int shards) : IDisposable
{
    private readonly SharedFile _file = new(sizeof(int) * (1L + shards));

    public SafeFileHandle Handle => _file.Handle;

    /// <summary>Returns true if this rank needs its children back, for example to stop.</summary>
    public required Func<bool> WantsEnd { get; init; }

    /// <summary>Gets the number of completed steps now and then.</summary>
    public required Action<int> Reached { get; init; }

    /// <summary>Returns the number of steps that a shard had completed when it began its current one.</summary>
    public int ReadStep(int shard)
    {
        Span<byte> bytes = stackalloc byte[sizeof(int)];
        _file.Read(sizeof(int) * (1L + shard), bytes);
        return Math.Clamp(BinaryPrimitives.ReadInt32LittleEndian(bytes), first, end - 1);
    }

    /// <summary>Makes the current step the last. With several shards, all ranks must call it while their children wait in the same collective.</summary>
    public void End() => _file.Write(0, [1]);

    /// <summary>Looks after the only shard while it trains.</summary>
    public void Poll()
    {
        Reached(ReadStep(shard: 0));
        if (WantsEnd())
        {
            End();
        }
    }

    public void Dispose() => _file.Dispose();
}
