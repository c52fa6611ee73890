using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>The default of <c>scheme</c>. <see cref="OpenFields"/> fills it in, because a stored sweep without that field must keep its weights.</summary>
public static class SchemeChoice
{
    public const string Path = "scheme";

    public const string Joined = "joined";

    public const string WholeBatches = "whole_batches";

    /// <summary>Returns true if a new sweep gets whole batches, unless it sets the field.</summary>
    /// <param name="given">A spec without its defaults. It needn't be valid.</param>
    internal static bool ApplyTo(SweepSpec given) =>
        new FieldValues(ResolvedSpec.Of(given).Complete).Corners.Any(NeedsWholeBatches);

    /// <summary>Refuses a new sweep that asks for joined calls, but needs whole batches.</summary>
    internal static IEnumerable<Violation> Refuse(SweepSpec complete)
    {
        var space = new FieldValues(complete);
        var joined = space.Corners.Where(trial => trial.Scheme != WholeBatches).ToList();
        if (joined.Exists(HasShardedBatchNorm))
        {
            yield return new(
                space.FieldOf(Path),
                $"with {Joined} and shards.negatives above 1, norm: batch changes the loss, "
                    + $"because each shard computes its own batch statistics; use {WholeBatches}"
            );
        }

        if (joined.Exists(trial => trial.Model.HasLosses))
        {
            yield return new(space.FieldOf(Path), $"{Joined} can't train your own loss terms; use {WholeBatches}");
        }
    }

    internal static bool NeedsWholeBatches(TrialSpec trial) =>
        OwnNetworkFields.AreSet(trial) || HasShardedBatchNorm(trial);

    private static bool HasShardedBatchNorm(TrialSpec trial) => trial is { Shards.Negatives: > 1, Model.Norm: "batch" };
}
