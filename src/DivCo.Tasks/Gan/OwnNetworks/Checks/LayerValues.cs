using static TorchSharp.torch;
using Layer = TorchSharp.torch.nn.Module<TorchSharp.torch.Tensor, TorchSharp.torch.Tensor>;

namespace DivCo.Tasks.Gan;

/// <summary>A count of the values that TorchSharp's own layers return in a module's call. The call's graph keeps about as many.</summary>
internal static class LayerValues
{
    /// <summary>Runs a call of the module, and returns the number of values in its layers' results.</summary>
    /// <returns>Null if the module has a parameter outside of the layers that it has called, so that it computes things that the count lacks.</returns>
    public static long? Count(nn.Module module, Action call)
    {
        var values = 0L;
        HashSet<nn.Module> called = [];
        var parts = module.modules().Prepend(module).Distinct().ToList();
        var hooks = parts.OfType<Layer>().Where(IsStandard).Select(layer => layer.register_forward_hook(Note)).ToList();
        call();
        hooks.ForEach(hook => hook.remove());
        return parts.Except(called).Any(part => part.parameters(recurse: false).Any()) ? null : values;

        Tensor Note(Layer layer, Tensor input, Tensor result)
        {
            called.Add(layer);
            values += result.NumberOfElements;
            return result;
        }
    }

    private static bool IsStandard(Layer layer) =>
        layer.GetType().Assembly == typeof(Layer).Assembly && !layer.children().Any();
}
