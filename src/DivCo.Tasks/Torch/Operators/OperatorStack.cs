using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// The arguments that libtorch's stable C interface hands to an operator's kernel. The kernel owns them, so it must take each of them once, in their
/// order.
/// </summary>
internal sealed unsafe class OperatorStack(ulong* values)
{
    private static readonly nint _delete = LibTorch.Symbol("_ZdlPv");
    private static readonly nint _isDefined = LibTorch.Symbol("aoti_torch_is_defined");
    private static readonly nint _listSize = LibTorch.Symbol("torch_list_size");
    private static readonly nint _listItem = LibTorch.Symbol("torch_list_get_item");
    private static readonly nint _deleteList = LibTorch.Symbol("torch_delete_list");

    private int _taken;

    /// <summary>Returns the next argument as a tensor of the current dispose scope.</summary>
    public Tensor TakeTensor() => LibTorch.Take(Take());

    /// <summary>Null if the tensor is omitted. Autograd passes an undefined tensor for that.</summary>
    public Tensor? TakeOptionalTensor()
    {
        var address = (ulong*)Take();
        if (address == null)
        {
            return null;
        }

        var tensor = LibTorch.Take(*address);
        ((delegate* unmanaged<ulong*, void>)_delete)(address);
        byte isDefined;
        LibTorch.Check(((delegate* unmanaged<nint, byte*, int>)_isDefined)(tensor.Handle, &isDefined), "a tensor");
        return isDefined != 0 ? tensor : null;
    }

    public long TakeInteger() => (long)Take();

    public bool TakeFlag() => IsSet(Take());

    public double TakeNumber() => BitConverter.UInt64BitsToDouble(Take());

    public int[] TakeIntegers() => Array.ConvertAll(TakeList(), item => checked((int)item));

    public bool[] TakeFlags() => Array.ConvertAll(TakeList(), IsSet);

    // Only the lowest byte of a flag is defined.
    private static bool IsSet(ulong value) => (byte)value != 0;

    private ulong Take() => values[_taken++];

    private ulong[] TakeList()
    {
        var list = Take();
        nuint length;
        LibTorch.Check(((delegate* unmanaged<ulong, nuint*, int>)_listSize)(list, &length), "a list");
        var items = new ulong[length];
        for (nuint i = 0; i < length; i++)
        {
            ulong item;
            LibTorch.Check(((delegate* unmanaged<ulong, nuint, ulong*, int>)_listItem)(list, i, &item), "a list");
            items[i] = item;
        }

        LibTorch.Check(((delegate* unmanaged<ulong, int>)_deleteList)(list), "a list");
        return items;
    }
}
