using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The networks that a built-in task trains. They give the fields of optimizers their meaning: <c>optimizers.NAME.X</c> comes
/// before <c>optimizer.X</c>, and both come before the network's own default.
/// </summary>
/// <param name="Defaults">The networks' own values below <c>optimizers</c>.</param>
public sealed record TrainedNetworks(IReadOnlyList<string> Names, TrialSpec Defaults)
{
    /// <summary>The built-in networks that make images.</summary>
    public const string Generator = "G";

    /// <summary>The built-in discriminators of images.</summary>
    public const string Discriminator = "D";

    /// <summary>The built-in encoder from images to latents.</summary>
    public const string Encoder = "E";

    /// <summary>DRIT's discriminator of contents.</summary>
    public const string ContentDiscriminator = "D_content";

    /// <summary>The networks that make no samples, and so have no use for an average.</summary>
    private IReadOnlyList<string> WithoutAverage { get; init; } = [];

    /// <summary>Returns the networks of a built-in task.</summary>
    public static TrainedNetworks Of(TrialSpec trial)
    {
        string[] names = trial switch
        {
            _ when FieldConditions.IsCrossCycle(trial) => [Generator, Discriminator, Encoder, ContentDiscriminator],
            _ when FieldConditions.IsBicycleGan(trial) => [Generator, Discriminator, Encoder],
            _ => [Generator, Discriminator],
        };
        var defaults = new TrialSpec();
        foreach (var name in trial.Task == TaskKinds.Unpaired ? names : [])
        {
            // These are the values of DRIT's published code.
            defaults.Optimizers[name] =
                name == ContentDiscriminator ? new() { Lr = 4e-5, MaxGradNorm = 5 } : new() { Lr = 1e-4 };
        }

        return new(names, defaults) { WithoutAverage = names[1..] };
    }

    /// <summary>Returns a network's value of a field, such as <c>lr</c>.</summary>
    /// <param name="network">Null for the value of networks that have none of their own.</param>
    internal T Get<T>(TrialSpec trial, string? network, string field, T otherwise)
    {
        var common = ParameterPath.Get(trial, $"{OptimizerFields.Common}.{field}");
        var path = $"{OptimizerFields.Named}.{network}.{field}";
        var value = network is null
            ? common
            : ParameterPath.Get(trial, path) ?? common ?? ParameterPath.Get(Defaults, path);
        return value is T given ? given : otherwise;
    }

    /// <summary>Returns each field of an optimizer that a trial sets but can't use, with the reason.</summary>
    internal IEnumerable<(string Path, string Error)> Check(TrialSpec trial) =>
        from path in ParameterPath.In(trial)
        where OptimizerFields.Contains(path) && ParameterPath.Get(trial, path) is not null
        let error = FindUnusable(path) ?? FindIgnored(trial, path)
        where error is not null
        select (path, error);

    /// <summary>Returns the reason why a field of an optimizer doesn't fit these networks. Null if it does.</summary>
    private string? FindUnusable(string path)
    {
        var name = ParameterPath.NameIn(path);
        var field = path.Split('.')[^1];
        if (name is not null && !Names.Contains(name))
        {
            return $"'{Violation.Shorten(name)}' is no network that the trial trains; use one of {string.Join(", ", Names)}";
        }

        return field == "ema_decay" && WithoutAverage.Contains(name)
            ? $"{name} makes no samples, so nothing would use its average; remove it, or set optimizers.{Generator}.ema_decay"
            : null;
    }

    private string? FindIgnored(TrialSpec trial, string path)
    {
        var group = path[..path.LastIndexOf('.')];
        var isConstant = ListNetworks(path)
            .All(network => Get(trial, network, "schedule", OptimizerFields.Constant) == OptimizerFields.Constant);
        return (path.Split('.')[^1], ParameterPath.Get(trial, path)) switch
        {
            ("decay_from" or "final_factor", _) when isConstant =>
                $"isn't used with a constant learning rate; remove it, or set {group}.schedule",
            ("decay_from", int first) when first >= trial.Steps =>
                $"{first} is not below steps {trial.Steps}, so the learning rate would stay constant; lower it, or use {group}.schedule: constant",
            _ => null,
        };
    }

    /// <summary>Returns the networks that a field sets.</summary>
    private IEnumerable<string> ListNetworks(string path) => ParameterPath.NameIn(path) is { } name ? [name] : Names;
}
