using System.Runtime.InteropServices;

namespace DivCo.Training.Tests.Kernels;

/// <summary>Memory for tensors that lie right beside a page which no code may read or write. Touching that page ends the process.</summary>
/// <param name="guardsEnd">True to put each tensor right before such a page, and false to put it right behind one.</param>
internal sealed unsafe partial class GuardedMemory(bool guardsEnd) : IDisposable
{
    private const int NoAccess = 0;
    private const int ReadAndWrite = 3;
    private const int PrivateAndAnonymous = 0x22;

    /// <summary>Larger than any line of the tests' images, so that a wrong line can't jump over it.</summary>
    private const int GuardBytes = 1 << 20;

    private readonly List<(nint Start, nint Length)> _mappings = [];

    public static float[] Read(float* start, int length) => new Span<float>(start, length).ToArray();

    /// <summary>Returns NaNs, which show up in a result that a kernel leaves out or reads.</summary>
    public float* Take(int length) => Copy([.. Enumerable.Repeat(float.NaN, length)]);

    public float* Copy(float[] values)
    {
        var bytes = values.Length * sizeof(float);
        var pages = (bytes + Environment.SystemPageSize - 1) / Environment.SystemPageSize * Environment.SystemPageSize;
        var mapping = Map(0, pages + (2 * GuardBytes), NoAccess, PrivateAndAnonymous, -1, 0);
        Assert.NotEqual(-1, mapping);
        _mappings.Add((mapping, pages + (2 * GuardBytes)));
        Assert.Equal(0, Protect(mapping + GuardBytes, pages, ReadAndWrite));

        var start = (float*)(mapping + GuardBytes + (guardsEnd ? pages - bytes : 0));
        values.CopyTo(new Span<float>(start, values.Length));
        return start;
    }

    public void Dispose() => _mappings.ForEach(mapping => Assert.Equal(0, Unmap(mapping.Start, mapping.Length)));

    [LibraryImport("libc", EntryPoint = "mmap")]
    private static partial nint Map(nint address, nint length, int access, int flags, int file, nint offset);

    [LibraryImport("libc", EntryPoint = "mprotect")]
    private static partial int Protect(nint address, nint length, int access);

    [LibraryImport("libc", EntryPoint = "munmap")]
    private static partial int Unmap(nint address, nint length);
}
