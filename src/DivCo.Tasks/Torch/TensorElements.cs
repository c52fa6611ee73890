using System.Buffers;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>The elements of a contiguous tensor on the CPU, as memory that other threads can read. The tensor must outlive all readers.</summary>
internal sealed unsafe class TensorElements<T>(Tensor tensor) : MemoryManager<T>
    where T : unmanaged
{
    private readonly T* _first = (T*)LibTorch.Pointer(tensor);
    private readonly int _length = LibTorch.Elements<T>(tensor).Length;

    public override Span<T> GetSpan() => new(_first, _length);

    public override MemoryHandle Pin(int elementIndex = 0) => new(_first + elementIndex);

    public override void Unpin() { }

    protected override void Dispose(bool disposing) { }
}
