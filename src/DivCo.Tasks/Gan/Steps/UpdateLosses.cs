using DivCo.Sweeps.Settings;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>The losses of one update. They stay on the device until they are read.</summary>
internal sealed class UpdateLosses
{
    private readonly string _whole;
    private readonly (string Name, double Weight, string Loss)[] _terms;
    private readonly double _contrastShare;

    /// <param name="whole">Name of the metric for the update's whole loss.</param>
    /// <param name="global">The terms that are computed from sums over all shards.</param>
    /// <param name="contrast">The contrastive term. Null if the update has none.</param>
    /// <param name="sliceSum">The value of the contrastive term, added up over all slices of the batch, [1].</param>
    /// <param name="contrastShare">
    /// <see cref="GanUpdate.ContrastShare"/> of the step. The reported contrastive term is divided by it, so that its values are comparable between
    /// steps.
    /// </param>
    public UpdateLosses(
        string whole,
        IReadOnlyList<LossTerm> global,
        ContrastiveTerm? contrast,
        Tensor? sliceSum,
        double contrastShare
    )
    {
        using var scope = NewDisposeScope();
        _whole = whole;
        _contrastShare = contrastShare;
        _terms = [.. global.Select(term => (term.Name, term.Weight, term.Loss ?? whole))];
        var values = stack([.. global.Select(term => term.Value.detach())]);
        if (HasContrast)
        {
            _terms = [.. _terms, (Objectives.Contrastive.Metric, contrast!.Weight, whole)];
            values = cat([values, sliceSum!.to(float64)]);
        }

        Values = values.MoveToOuterDisposeScope();
    }

    /// <summary>The value of each term, float64. The dispose scope in which the losses were created owns the tensor.</summary>
    public Tensor Values { get; }

    /// <summary>Number of <see cref="Values"/>.</summary>
    public int Count => _terms.Length;

    /// <summary>True if the step had the contrastive term, which some steps omit.</summary>
    private bool HasContrast => _contrastShare > 0;

    /// <summary>Returns the whole loss and its terms, by metric name.</summary>
    /// <param name="values">A copy of <see cref="Values"/>.</param>
    public IReadOnlyDictionary<string, double> Decode(ReadOnlySpan<double> values)
    {
        var losses = new Dictionary<string, double> { [_whole] = 0 };
        for (var i = 0; i < _terms.Length; i++)
        {
            var (name, weight, whole) = _terms[i];
            if (name != whole)
            {
                losses[name] =
                    HasContrast && name == Objectives.Contrastive.Metric ? values[i] / _contrastShare : values[i];
            }

            losses[whole] = losses.GetValueOrDefault(whole) + (weight * values[i]);
        }

        return losses;
    }
}
