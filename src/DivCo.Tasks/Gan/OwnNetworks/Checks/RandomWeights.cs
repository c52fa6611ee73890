using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Several sets of random weights for a module. Its own first weights hide much: the strength of a noise, a gate or a residual branch often begins at
/// 0. The sets have different scales, because no single one suits all networks.
/// </summary>
internal sealed class RandomWeights
{
    /// <summary>If more of an image's values are at -1 or 1, a difference may not show.</summary>
    private const double MostSaturated = 0.5;

    /// <summary>Each gets a parameter's first values and standard normal noise. The last one helps if a parameter must be positive.</summary>
    private static readonly Func<Tensor, Tensor, Tensor>[] _sets =
    [
        Disturb,
        (first, noise) => first.dim() < 2 ? Disturb(first, noise) : noise * Math.Sqrt(2 / FanIn(first)),
        (first, noise) => Disturb(first, noise) * 0.3,
        (first, noise) => Disturb(first, noise) * 3,
        (first, noise) => Disturb(first, noise) * 0.03,
        (first, noise) => Disturb(first, noise) * 0.001,
        (first, noise) => Disturb(first, noise.abs() * 0.03),
    ];

    private readonly ProbedModule _module;
    private readonly Dictionary<string, Tensor> _first;

    /// <summary>Tries all sets, and leaves the module with the first of the <see cref="Usable"/> ones.</summary>
    /// <exception cref="Sweeps.Settings.TrainingConfigException">The module throws, or never has finite results.</exception>
    public RandomWeights(ProbedModule module)
    {
        _module = module;
        _first = module
            .Instance.Parameters.Where(one => one.Value is { requires_grad: true, NumberOfElements: > 0 })
            .ToDictionary(one => one.Key, one => module.Start[one.Key].clone());
        var sets = All.ToLookup(Rate);
        AreSaturated = !sets[Quality.Telling].Any();
        Usable = [.. sets[AreSaturated ? Quality.Saturated : Quality.Telling]];
        if (Usable is [])
        {
            throw module.Class.Refuse(
                "returns a NaN or an infinity for random inputs, with weights of any scale; look for a division by 0, or a root or logarithm of a negative number"
            );
        }

        Apply(Usable[0]);
    }

    private enum Quality
    {
        NotFinite,
        Saturated,
        Telling,
    }

    /// <summary>The numbers of all sets.</summary>
    public static IEnumerable<int> All => Enumerable.Range(0, _sets.Length);

    /// <summary>The sets with which the results in training mode are finite, and if possible not saturated.</summary>
    public IReadOnlyList<int> Usable { get; }

    /// <summary>True if no set gives telling results. Equal images then prove nothing.</summary>
    public bool AreSaturated { get; }

    /// <summary>Returns true if results are finite and not saturated, so that a difference would show.</summary>
    public bool AreTelling(Tensor[] results) => Rate(results) == Quality.Telling;

    /// <summary>Gives the module's trained parameters the values of a set.</summary>
    public void Apply(int set)
    {
        foreach (var (index, (name, first)) in _first.Index())
        {
            using var scope = NewDisposeScope();
            var noise = ProbedModule.Draw((ulong)(((index + 1) * _sets.Length) + set), first.shape);
            _module.SetParameter(name, _sets[set](first, noise));
        }
    }

    private static Tensor Disturb(Tensor first, Tensor noise)
    {
        var size = Math.Sqrt(ProbedModule.ReadNumber(first.square().mean()));
        return first + (noise * (0.3 * (size > 0 ? size : 1 / Math.Sqrt(FanIn(first)))));
    }

    private static double FanIn(Tensor weight) => weight.dim() < 2 ? 1 : weight.NumberOfElements / weight.shape[0];

    private Quality Rate(int set)
    {
        using var scope = NewDisposeScope();
        Apply(set);
        return Rate(_module.Call());
    }

    private Quality Rate(Tensor[] results)
    {
        if (!Array.TrueForAll(results, result => double.IsFinite(ProbedModule.ReadNumber(result.sum()))))
        {
            return Quality.NotFinite;
        }

        var atLimits = (results[0].abs() - 1).abs().lt(1e-3).to(float32).mean();
        return _module.IsGenerator && ProbedModule.ReadNumber(atLimits) > MostSaturated
            ? Quality.Saturated
            : Quality.Telling;
    }
}
