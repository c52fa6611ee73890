using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Sweeps;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>The search for the checkpoint that a sweep's <c>start_from</c> names. The cluster needn't know the sweep that wrote it.</summary>
internal sealed class SourceLookup(IGrainFactory grains, ServerOptions options)
{
    /// <summary>Returns the spec with its <c>origin</c>. A sweep that exists keeps its origin, even if the source has trained on or is gone.</summary>
    /// <param name="spec">It needn't be valid.</param>
    /// <param name="sent">The step that the client has recomputed. Null to look for a checkpoint in the results.</param>
    /// <returns>The path is that of the verified checkpoint. It's null if the sweep starts at step 0, or has its source already.</returns>
    /// <exception cref="RpcException">There is no such checkpoint, it's damaged, or other weights have replaced those that the sweep started from.</exception>
    public async Task<(ResolvedSpec Spec, string? Path)> AddOrigin(
        string id,
        ResolvedSpec spec,
        SentSource? sent = null
    )
    {
        var trial = spec.Complete.Trial;
        if (!trial.HasStartFrom)
        {
            return (spec, null);
        }

        if (options.GetSweepFolder(id).ReadOrigin() is { } known)
        {
            if (trial.HasOrigin)
            {
                return (spec, null);
            }

            await RefuseIfReplaced(id, trial.StartFrom, known);
            return (spec.WithOrigin(known), null);
        }

        var source = sent is null
            ? await Verify((await Find(trial.StartFrom)).Choose())
            : await Assemble(sent, trial.StartFrom);
        var origin = SourceCheckpoint.OriginOf(source.Manifest);
        if (trial.HasOrigin && trial.Origin != origin)
        {
            throw Refuse($"{trial.StartFrom} is now {origin}, not trial.origin; name the step, or remove trial.origin");
        }

        return (spec.WithOrigin(origin), source.Path);
    }

    /// <summary>Returns the settings of a new sweep's source. Null if there is none; <see cref="AddOrigin"/> reports one that is missing.</summary>
    /// <param name="given">It needn't be valid.</param>
    public async Task<SourceSettings?> FindSettings(SweepSpec given)
    {
        try
        {
            var source = given.Trial is { HasStartFrom: true } trial ? await Find(trial.StartFrom) : null;
            return source is { Settings.Sweep.Spec.Trial: not null } ? source.Settings : null;
        }
        catch (RpcException)
        {
            return null;
        }
    }

    private static async Task<WrittenCheckpoint> Assemble(SentSource sent, string name)
    {
        try
        {
            var source = await Task.Run(sent.Assemble);
            var step = source.Manifest.Step;
            return step > 0 && int.TryParse(CheckpointAddress.Parse(name)?.Step, out var named) && named == step
                ? source
                : throw Refuse(
                    $"the request has step {step}, but the field is {Violation.Shorten(name)}; name that step"
                );
        }
        catch (CheckpointException e)
        {
            throw Refuse(e.Message);
        }
    }

    private static async Task<WrittenCheckpoint> Verify(Checkpoint listed)
    {
        var found = await Verify(listed.Path);
        return found.Manifest.StateSha256 == listed.StateSha256
            ? found
            : throw Refuse(
                $"{listed.Path} isn't the checkpoint that {listed.TrialId} wrote; restore it, or name another step"
            );
    }

    private static async Task<WrittenCheckpoint> Verify(string checkpoint, string advice = "")
    {
        try
        {
            return await Task.Run(() => new CheckpointFolder(checkpoint).FindIntact(checkpoint, trialHash: null));
        }
        catch (CheckpointException e)
        {
            throw Refuse(e.Message + advice);
        }
    }

    /// <summary>Refuses a sweep that exists if <c>start_from</c> now names other weights, unless the source has only trained on.</summary>
    /// <param name="origin">The origin with which the sweep began.</param>
    private async Task RefuseIfReplaced(string id, string name, string origin)
    {
        var candidate = await FindCandidate(name, StartFields.GetFirstStep(new TrialSpec { Origin = origin }));
        var advice = $"; to continue {id} from its own copy of the earlier weights, add origin: {origin} below trial";
        if (candidate is not null && SourceCheckpoint.OriginOf((await Verify(candidate, advice)).Manifest) != origin)
        {
            throw Refuse(
                $"{name} now has other weights than those that {id} started from; to start from them, choose another id{advice}"
            );
        }
    }

    /// <summary>Returns the path of the checkpoint that now has the place of a source with this step. Null if the source is gone.</summary>
    private async Task<string?> FindCandidate(string name, int step)
    {
        SourceTrial? source = null;
        try
        {
            source = await Find(name);
            var chosen = source.Choose();
            var kept = chosen.Step > step ? source.Kept.LastOrDefault(one => one.Step == step) : chosen;
            return kept?.Path ?? FindOnDisk(source.Id, step);
        }
        catch (RpcException)
        {
            return source is null ? null : FindOnDisk(source.Id, step);
        }
    }

    /// <summary>Also finds a checkpoint that the trial doesn't list, because its manifest is damaged or has other settings.</summary>
    private string? FindOnDisk(TrialId trial, int step)
    {
        var folders = options.GetTrialFolders(trial);
        return new CheckpointFolder(folders.Checkpoints)
            .ListNames()
            .Where(name => CheckpointName.TryParse(name, out var found, out _) && found == step)
            .Select(folders.GetCheckpoint)
            .LastOrDefault();
    }

    private async Task<SourceTrial> Find(string name)
    {
        var address = CheckpointAddress.ParseStart(name)
            ?? throw Refuse($"'{Violation.Shorten(name)}' is not a trial; expected SWEEP/INDEX or SWEEP");
        var folder = new ResultsReader(options.Results);
        try
        {
            var coordinator = grains.GetGrain<ICoordinatorGrain>(address.Sweep);
            var sweep = await coordinator.Get(withTrials: false)
                ?? folder.FindSweep(address.Sweep)
                ?? throw new RpcException(
                    new Status(
                        StatusCode.NotFound,
                        $"there is no sweep {address.Sweep} in the results; name one that divco list shows, such as a sweep that has started from it"
                    )
                );
            if (sweep.Status.IsUnavailable)
            {
                throw ApiErrors.Refused($"{address.Sweep} is {sweep.Status.Reason}");
            }

            var id = address.ChooseTrial(sweep);
            var trial = await coordinator.Trial(id.Index) ?? folder.Find($"{id}");
            return new SourceTrial(id, address, folder.ListCheckpoints(trial), new(sweep, trial));
        }
        catch (RpcException e)
        {
            throw Refuse(e.Status.Detail);
        }
        catch (OutsideFolderException e)
        {
            throw Refuse(e.Message);
        }
    }

    private static RpcException Refuse(string reason) => ApiErrors.InvalidSpec([new(StartFields.Field, reason)]);

    /// <summary>The trial that an address names, and its checkpoints.</summary>
    private sealed record SourceTrial(
        TrialId Id,
        CheckpointAddress Address,
        IReadOnlyList<Checkpoint> Kept,
        SourceSettings Settings
    )
    {
        /// <exception cref="RpcException">The trial has no checkpoint with this address.</exception>
        public Checkpoint Choose()
        {
            try
            {
                return Address.Choose($"{Id}", Kept, Settings.Sweep.Spec.Goal.FirstOrDefault());
            }
            catch (RpcException e)
            {
                throw Refuse(e.Status.Detail);
            }
        }
    }
}
