using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>The few trials of a sweep on which commands try its modules and its <c>start_from</c>.</summary>
public static class CheckedTrials
{
    /// <summary>The fields that choose modules, or determine the shapes of their inputs.</summary>
    private static readonly string[] _deciding =
    [
        "dataset.name",
        "dataset.path",
        "evaluation.features",
        "evaluation.perceptual",
        "metrics.NAME",
        "model.channels",
        "model.image_size",
        "model.input_channels",
        "model.latent_dim",
        OwnNetworkFields.Generator,
        OwnNetworkFields.Discriminator,
        PythonStepFields.Path,
    ];

    /// <summary>The further fields that decide how the user's own networks are built and called.</summary>
    private static readonly string[] _ofOwnNetworks =
    [
        "arguments.NAME",
        "batch_size",
        "diversity_loss",
        "losses.NAME.weight",
        "model.draw_mode",
        "shards.data",
        "shards.negatives",
        OwnNetworkFields.Losses,
        SchemeChoice.Path,
        .. Objectives.All.Select(objective => objective.Weight),
    ];

    /// <summary>Returns the trial with the first value of every searched field, and one for each other value of a field that decides shapes.</summary>
    public static IEnumerable<TrialSpec> Select(ResolvedSpec spec)
    {
        var sweep = spec.Complete;
        var first = sweep.Parameters.ToDictionary(drawn => drawn.Key, drawn => ListValues(drawn.Key, drawn.Value)[0]);
        string[] deciding = OwnNetworkFields.AreSet(sweep) ? [.. _deciding, .. _ofOwnNetworks] : _deciding;
        var others =
            from path in ParameterPath.In(sweep)
            where sweep.Parameters.ContainsKey(path) && deciding.Contains(ParameterPath.Declared(path))
            from value in ListValues(path, sweep.Parameters[path]).Skip(1)
            select new Dictionary<string, Value>(first) { [path] = value };
        return others.Prepend(first).Select(choice => SweepDefaults.Resolve(sweep, choice));
    }

    /// <summary>Returns the values of a searched field, or the ends of its range.</summary>
    public static Value[] ListValues(string path, ParameterSpec drawn)
    {
        var dimension = new Dimension(path, drawn);
        return drawn.Values.Count > 0
            ? [.. drawn.Values]
            : [dimension.ToValue(drawn.Min), dimension.ToValue(drawn.Max)];
    }
}
