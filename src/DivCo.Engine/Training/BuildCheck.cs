using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Training;

/// <summary>
/// The search for evidence that this build continues another build's checkpoint with the same bits. One device recomputes the steps of a
/// <see cref="TrainedProof"/>. If there is none, it recomputes the checkpoint itself. The check replaces the replica's state.
/// </summary>
/// <param name="checkpoints">The folder that has the checkpoint, and perhaps earlier ones.</param>
public sealed class BuildCheck(Replica replica, CheckpointFolder checkpoints, string trialHash, CancellationToken abort)
{
    /// <inheritdoc cref="TrainingRun.StartFromSource"/>
    public Action? StartFromSource { get; init; }

    /// <summary>Called before the replica changes, and before each step, with the first and the last step of the recomputation.</summary>
    public Action<int, int> Recomputing { get; init; } = (_, _) => { };

    private int FirstStep => StartFields.GetFirstStep(replica.Config.Spec);

    /// <summary>Returns the error that makes a trial wait, with the user's choices.</summary>
    /// <param name="doubt">The evidence that has failed or is missing.</param>
    public static TrainingConfigException CreateRefusal(
        CheckpointManifest manifest,
        string doubt,
        Exception? cause = null
    )
    {
        var build = Violation.Shorten(manifest.Build ?? "");
        var message =
            $"the trial can't continue exactly from step {manifest.Step}, which the build {build} has trained: {doubt}. Its checkpoints are kept. "
            + "You can go back to that build, go on as inexact with divco resume --inexact (inexact=True), "
            + $"or train on in a new sweep with {StartFields.Field}: {manifest.TrialId}@{manifest.Step}";
        return new(message, cause) { IsFailedUpgrade = true };
    }

    /// <summary>Returns why a checkpoint can't be continued exactly. Null if it can, if loading it will tell, or if the trial is inexact anyway.</summary>
    /// <exception cref="CheckpointException">The checkpoint is gone or damaged.</exception>
    public string? FindDoubt(WrittenCheckpoint checkpoint)
    {
        var manifest = checkpoint.Manifest;
        if (!manifest.IsOfOtherBuild || !replica.StaysExact(manifest) || replica.HasWholeRehearsal(checkpoint))
        {
            return null;
        }

        var origins = ListOrigins(manifest.Step);
        var proofs =
            from proof in (manifest.Proofs ?? []).Reverse()
            where proof.From < proof.Step && proof.Step <= manifest.Step
            join origin in origins on proof.From equals origin.Step
            select (origin, proof);
        foreach (var (origin, proof) in proofs)
        {
            if (TryRecompute(origin, proof.Step) is { } checksum)
            {
                return checksum == proof.Checksum ? null : DescribeDifference(origin, proof.Step);
            }
        }

        foreach (var origin in origins)
        {
            if (TryRecompute(origin, manifest.Step) is { } checksum)
            {
                // This build computes both checksums, so the layout of the files doesn't matter.
                var loaded = Recompute(new(manifest.Step, checkpoint.Path), manifest.Step);
                return checksum == loaded ? null : DescribeDifference(origin, manifest.Step);
            }
        }

        return "no earlier state is left, from which this build could recompute some of its steps";
    }

    private static string DescribeDifference(Origin origin, int step) =>
        $"this build has recomputed the steps from {origin.Step} to {step}, and got another state";

    /// <summary>Returns the exact states before a step, the latest first.</summary>
    private List<Origin> ListOrigins(int step)
    {
        List<Origin> origins = [];
        foreach (var name in checkpoints.ListNames().Reverse())
        {
            try
            {
                var manifest = checkpoints.ReadManifest(name, trialHash);
                if (manifest.Step < step && replica.StaysExact(manifest))
                {
                    origins.Add(new(manifest.Step, name));
                }
            }
            catch (CheckpointException e) when (e.Fault != CheckpointFault.Storage)
            {
                // An earlier state will do.
            }
        }

        var hasStart = !replica.Config.Spec.HasOrigin || StartFromSource is not null;
        return hasStart ? [.. origins, new(FirstStep, Checkpoint: null)] : origins;
    }

    /// <summary>Returns null if the origin is damaged, or was deleted meanwhile.</summary>
    private string? TryRecompute(Origin origin, int step)
    {
        try
        {
            return Recompute(origin, step);
        }
        catch (CheckpointException e) when (e.Fault != CheckpointFault.Storage)
        {
            return null;
        }
    }

    /// <summary>Returns the checksum of the state after a step.</summary>
    private string Recompute(Origin origin, int step)
    {
        Recomputing(origin.Step, step);
        if (origin.Checkpoint is { } checkpoint)
        {
            replica.Load(checkpoints, checkpoint, trialHash, acceptsInexact: true);
        }
        else if (replica.Config.Spec.HasOrigin)
        {
            StartFromSource!();
        }
        else
        {
            replica.Reset();
        }

        const string Name = "check";
        var quorum = new Quorum(Name, epoch: 1, [Name], [new Uri("http://localhost")]);
        using var alone = new ExchangeHub().Join(quorum, 0, ExchangeTimeouts.Default, CancellationToken.None);
        var run = new TrainingRun
        {
            Replica = replica,
            ActivationMemory = ActivationMemory.OneShard, // the trial may have had many devices
            Communicator = alone,
            Checkpoints = checkpoints,
            SamplesFolder = "",
            TrialHash = trialHash,
            Report = _ => { },
            CheckpointWritten = _ => { },
            StopRequested = () => false,
            StartFromSource = StartFromSource,
        };
        using var steps = replica.OpenSteps(run);
        while (replica.Step < step)
        {
            abort.ThrowIfCancellationRequested();
            Recomputing(origin.Step, step);
            steps.Run(run.StopRequested, abort);
        }

        var checksum = replica.ComputeChecksum();
        replica.ThrowIfUnreliable();
        return Convert.ToHexStringLower(checksum);
    }

    /// <param name="Checkpoint">Null for the trial's start.</param>
    private sealed record Origin(int Step, string? Checkpoint);
}
