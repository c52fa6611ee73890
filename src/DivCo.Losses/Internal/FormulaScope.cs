using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Losses;

/// <summary>
/// The lifetime of a formula's tensors. It frees the intermediate ones at its end. Until then, it keeps the garbage
/// collector from freeing an input that libtorch still reads, because the caller may have no dispose scope.
/// </summary>
/// <remarks>Use a tensor only inside such a scope. Even reading its shape calls libtorch.</remarks>
internal sealed class FormulaScope(params Tensor[] inputs) : IDisposable
{
    private readonly DisposeScope _scope = NewDisposeScope();

    /// <summary>Hands the result over to the caller.</summary>
    public Tensor Keep(Tensor result) => _scope.MoveToOuter(result);

    public void Dispose()
    {
        _scope.Dispose();
        GC.KeepAlive(inputs);
    }
}
