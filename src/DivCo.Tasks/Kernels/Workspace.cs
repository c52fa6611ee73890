using System.Runtime.InteropServices;

namespace DivCo.Tasks.Kernels;

/// <summary>
/// The temporary memory of one call of a kernel. Small buffers come from a stack of the thread, whose start is usually still in the cache. So the
/// thread that creates workspaces must dispose them in reverse order.
/// </summary>
internal sealed unsafe class Workspace : IDisposable
{
    /// <summary>Number of values in a cache line. Every vector's width divides it.</summary>
    public const int Line = 16;

    private const int StackValues = 1 << 20;

    [ThreadStatic]
    private static float[]? _stack;

    [ThreadStatic]
    private static nint _used;

    private readonly nint _usedBefore = _used;
    private readonly List<nint> _buffers = [];

    /// <summary>Rounds up to an odd number of cache lines, so that rows of this length don't compete for the same sets of a cache.</summary>
    public static nint Pad(nint length) => (((length + Line - 1) / Line) | 1) * Line;

    public static void Clear(float* start, nint length) => NativeMemory.Clear(start, (nuint)length * sizeof(float));

    /// <summary>Returns uninitialised memory that starts with a cache line.</summary>
    /// <exception cref="OutOfMemoryException">The system has refused the memory.</exception>
    public float* Take(nint length)
    {
        _stack ??= GC.AllocateUninitializedArray<float>(StackValues + Line, pinned: true);
        if (_used + Pad(length) <= StackValues)
        {
            const int Bytes = Line * sizeof(float);
            var start = (float*)((Marshal.UnsafeAddrOfPinnedArrayElement(_stack, 0) + Bytes - 1) / Bytes * Bytes);
            var buffer = start + _used;
            _used += Pad(length);
            return buffer;
        }

        _buffers.Add((nint)NativeMemory.AlignedAlloc((nuint)length * sizeof(float), Line * sizeof(float)));
        return (float*)_buffers[^1];
    }

    /// <summary>Returns uninitialised matrices.</summary>
    public Planes Take(int planes, int rows, int columns)
    {
        var row = Pad(columns);
        var plane = Pad(rows * row);
        return new(Take(planes * plane), plane, row);
    }

    public void Dispose()
    {
        _used = _usedBefore;
        _buffers.ForEach(buffer => NativeMemory.AlignedFree((void*)buffer));
    }
}
