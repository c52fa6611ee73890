using System.Collections.Frozen;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.Torch;

/// <summary>
/// Counter of the operators that libtorch runs on this thread, and of those that
/// would start a kernel on a GPU. libtorch's profiler reports the operators.
/// </summary>
internal sealed unsafe class OperatorCount : IDisposable
{
    /// <summary>Operators that only allocate memory, or return a view of a tensor.</summary>
    private static readonly FrozenSet<string> _withoutKernel = FrozenSet.Create(
        """
        alias as_strided as_strided_ contiguous detach empty empty_like empty_strided expand expand_as flatten narrow new_empty new_empty_strided permute reshape
        _reshape_alias resize_ resize_as_ resolve_conj result_type select set_data slice split split_with_sizes squeeze t to transpose unbind unfold unsqueeze view
        _unsafe_view
        """.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries)
    );

    [ThreadStatic]
    private static int _count;

    [ThreadStatic]
    private static Dictionary<string, int>? _kernels;

    /// <summary>One entry for each operator that is running now. True if that operator has called another one that starts a kernel.</summary>
    [ThreadStatic]
    private static Stack<bool>? _open;

    private readonly ulong _handle;

    public OperatorCount()
    {
        _count = 0;
        _kernels = [];
        _open = [];
        var callback = new Callback
        {
            Start = &Begin,
            End = &End,
            SamplingProbability = 1,
        };
        callback.Scopes[0] = true; // functions
        _handle = (
            (delegate* unmanaged<Callback, ulong>)
                LibTorch.Symbol("_ZN2at22addThreadLocalCallbackENS_22RecordFunctionCallbackE")
        )(callback);
    }

    public static int Value => _count;

    /// <summary>
    /// Number of calls by operator. Only operators that compute something themselves
    /// are counted, because a GPU starts about one kernel for each of their calls.
    /// </summary>
    public static IReadOnlyDictionary<string, int> Kernels => _kernels!;

    public void Dispose() => ((delegate* unmanaged<ulong, void>)LibTorch.Symbol("_ZN2at14removeCallbackEm"))(_handle);

    /// <summary>Called when an operator starts. Returns an empty std::unique_ptr, in memory that the caller provides.</summary>
    [UnmanagedCallersOnly]
    private static nint* Begin(nint* context, nint function)
    {
        _count++;
        _open!.Push(false);
        *context = 0;
        return context;
    }

    [UnmanagedCallersOnly]
    private static void End(nint function, nint context)
    {
        var name = Marshal.PtrToStringUTF8(
            ((delegate* unmanaged<nint, nint>)LibTorch.Symbol("_ZNK2at14RecordFunction4nameEv"))(function)
        )!;
        const string Operator = "aten::";
        var hasKernel = _open!.Pop();
        if (
            !hasKernel
            && name.StartsWith(Operator, StringComparison.Ordinal)
            && name[Operator.Length..] is var own
            && !_withoutKernel.Contains(own)
        )
        {
            hasKernel = true;
            _kernels![own] = _kernels.GetValueOrDefault(own) + 1;
        }

        if (hasKernel && _open.TryPop(out _))
        {
            _open.Push(true);
        }
    }

    /// <summary>The layout of at::RecordFunctionCallback.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private struct Callback
    {
        public delegate* unmanaged<nint*, nint, nint*> Start;
        public delegate* unmanaged<nint, nint, void> End;
        public double SamplingProbability;
        public Flags Scopes;
        public byte NeedsInputs;
        public byte NeedsOutputs;
        public byte NeedsIds;
    }

    [InlineArray(10)]
    private struct Flags
    {
        private bool _first;
    }
}
