using System.Diagnostics;
using System.Runtime.InteropServices;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// The replacement for <c>autograd.grad</c>, which users call in their penalties. TorchSharp 0.107 catches no error in that function, so each ends the
/// process. But it catches those of TorchScript, whose operator <c>grad</c> calls the same function of libtorch.
/// </summary>
/// <remarks>
/// <c>autograd.backward</c> also catches errors, but it's no equivalent: it copies the gradients into other layouts, and frees more of the graph.
/// </remarks>
[StackTraceHidden]
internal static class ScriptedGrad
{
    /// <summary>In an error of TorchScript, this follows the script's traceback.</summary>
    private const string ReasonMark = "\nRuntimeError: ";

    private const string Script = """
        def grad(
            outputs: List[Tensor],
            inputs: List[Tensor],
            slopes: List[Tensor],
            retain: bool,
            create: bool,
            allow_unused: bool,
        ):
            optional_slopes: List[Optional[Tensor]] = []
            for slope in slopes:
                optional_slopes.append(slope)
            return torch.grad(outputs, inputs, optional_slopes, retain, create, allow_unused)

        """;

    private static readonly Lazy<jit.CompilationUnit> _compiled = new(() => jit.compile(Script));

    /// <summary>Redirects all calls in this process, through the field that .build/PatchTorchSharp.cs adds.</summary>
    public static unsafe void Install()
    {
        delegate* <IList<Tensor>, IList<Tensor>, IList<Tensor>?, bool, bool, bool, IList<Tensor>> compute = &Compute;
        typeof(autograd).GetField("GradReplacement")!.SetValue(null, (nint)compute);
    }

    private static List<Tensor> Compute(
        IList<Tensor> outputs,
        IList<Tensor> inputs,
        IList<Tensor>? slopes,
        bool retainsGraph,
        bool createsGraph,
        bool allowsUnused
    )
    {
        object[] arguments =
        [
            ToArray(outputs),
            ToArray(inputs),
            ToArray(slopes ?? []),
            retainsGraph,
            createsGraph,
            allowsUnused,
        ];
        try
        {
            var gradients = _compiled.Value.invoke<object?[]>("grad", arguments);

            // TorchSharp returns an invalid tensor for an unused input.
            return [.. gradients.Select(gradient => (Tensor?)gradient ?? LibTorch.Take(0))];
        }
        catch (ExternalException e)
        {
            OwnOperators.ThrowIfFailed();
#pragma warning disable CA2201 // TorchSharp reports libtorch errors with this type too, so callers catch only one.
            throw new ExternalException(e.Message.Split(ReasonMark, count: 2)[^1]);
#pragma warning restore CA2201
        }
        finally
        {
            GC.KeepAlive(arguments);
        }
    }

    private static Tensor[] ToArray(IList<Tensor> tensors) =>
        tensors.Any(tensor => tensor is null)
            ? throw new ArgumentException("expected only tensors in the lists of autograd.grad, found null")
            : [.. tensors];
}
