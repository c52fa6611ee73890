namespace DivCo.Tasks.Torch;

/// <summary>The size of a tensor that belongs to a layer.</summary>
/// <param name="Part">The kind of tensor, such as "output".</param>
/// <param name="Largest">The largest magnitude of its elements. NaN if any of them is.</param>
internal sealed record LayerResult(string Layer, string Part, double Largest)
{
    public bool IsFinite => double.IsFinite(Largest);
}
