using DivCo.Engine.Diagnosis;
using DivCo.Tasks.Torch;
using static System.FormattableString;

namespace DivCo.Tasks.Gan;

/// <summary>The pure function that finds the origin of a fault in the built-in networks, from the sizes of their tensors.</summary>
internal static class LayerFaults
{
    /// <summary>Returns the first overflow of an update whose weights and data are finite.</summary>
    /// <param name="layers">The results of the forward passes, in the order of their computation.</param>
    /// <param name="terms">The terms of the loss that aren't finite.</param>
    /// <param name="gradients">The largest magnitude in the gradient of each trained tensor.</param>
    public static FaultOrigin FindOrigin(
        IReadOnlyList<LayerResult> layers,
        IReadOnlyList<string> terms,
        IReadOnlyList<(string Name, double Largest)> gradients
    )
    {
        var largest = layers.TakeWhile(layer => layer.IsFinite).MaxBy(layer => layer.Largest);
        string[] places = largest is null
            ? []
            : [Invariant($"before that, the {largest.Part} of {largest.Layer} reached {largest.Largest:g3}")];
        if (layers.FirstOrDefault(layer => !layer.IsFinite) is { } first)
        {
            return Overflow(
                $"the {first.Part} of the layer {first.Layer} got {Name(first.Largest)}",
                isBackward: false
            );
        }

        if (terms is [var term, ..])
        {
            return Overflow($"{term} overflowed, although all layers were finite", isBackward: false);
        }

        // The backward pass takes the layers in reverse order, and a NaN spreads to all that follow.
        var order = layers.Select(layer => layer.Layer).Distinct().ToList();
        var spoiled = gradients.Where(gradient => !double.IsFinite(gradient.Largest)).ToList();
        if (spoiled.Count > 0)
        {
            var last = spoiled.MaxBy(gradient =>
                order.FindLastIndex(layer => gradient.Name.StartsWith($"{layer}.", StringComparison.Ordinal))
            );
            return Overflow($"the gradient of {last.Name} got {Name(last.Largest)}", isBackward: true);
        }

        var steepest = gradients.MaxBy(gradient => gradient.Largest);
        return Overflow(
            Invariant(
                $"the gradient of {steepest.Name} reached {steepest.Largest:g3}, so the sum of the squares overflowed in float32"
            ),
            isBackward: true
        );

        FaultOrigin Overflow(string clause, bool isBackward) => new(FaultKind.Overflow, clause, isBackward, places);
    }

    private static string Name(double value) => double.IsNaN(value) ? "a NaN" : "an infinity";
}
