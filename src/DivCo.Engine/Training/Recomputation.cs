using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Engine.Training;

/// <summary>
/// Steps of a trial that one device computes again, on the calling thread. It writes nothing into the trial's folder. After the wanted step, it goes
/// on to the trial's next report and compares the losses bit for bit. That finds changes which no hash covers, such as one in a row of a Dataset.
/// </summary>
/// <param name="replica">A new replica of the trial. The caller disposes it.</param>
/// <param name="reports">The trial's reports, one for each step, oldest first.</param>
/// <param name="differs">Gets each reason why the result won't have the trial's bits. It throws unless the user accepts that.</param>
public sealed class Recomputation(
    Replica replica,
    IReadOnlyList<StepReport> reports,
    Action<string> differs,
    CancellationToken abort
)
{
    public Replica Replica => replica;

    public required string TrialId { get; init; }

    /// <inheritdoc cref="TrainingRun.TrialHash"/>
    public required string TrialHash { get; init; }

    /// <inheritdoc cref="TrainingRun.Trial"/>
    public required string Trial { get; init; }

    /// <summary>Called after each step with the share of the steps that is done.</summary>
    public Action<double> Progress { get; init; } = _ => { };

    /// <summary>Returns the step at which the recomputation of a step ends: that of the next report, or its own if there is none.</summary>
    public static int FindEnd(IReadOnlyList<StepReport> reports, int step) =>
        reports.FirstOrDefault(report => report.Step >= step)?.Step ?? step;

    /// <summary>Returns why a device can't compute the bits that led to a checkpoint. Null if it can.</summary>
    public static string? CompareDevice(CheckpointManifest trained, string hardwareClass) =>
        trained.HardwareClass == hardwareClass
            ? null
            : $"it was trained on another hardware class ({trained.HardwareClass}) than this device has ({hardwareClass})";

    /// <summary>Returns true if a checkpoint was trained on other data.</summary>
    public static bool HasOtherData(CheckpointManifest trained, TrainedData? data) =>
        trained.DatasetSha256 != data?.Sha256 || trained.PixelsSha256 != data?.PixelsSha256;

    /// <summary>If another build has trained a checkpoint, checks that this one computes the same bits. Call it before all else.</summary>
    /// <param name="source">The folder and the origin for <see cref="StartFrom"/>. Null if there is none.</param>
    public void CheckBuild(WrittenCheckpoint trained, (string Folder, string Origin)? source)
    {
        if (!trained.Manifest.IsOfOtherBuild || HasOtherData(trained.Manifest, replica.Data))
        {
            return;
        }

        var check = new BuildCheck(replica, new(Path.GetDirectoryName(trained.Path)!), TrialHash, abort)
        {
            StartFromSource = source is var (folder, origin) ? () => StartFrom(folder, origin) : null,
        };
        if (check.FindDoubt(trained) is { } doubt)
        {
            differs($"another build has trained it, and {doubt}");
        }

        TryLoad(trained); // compares its rehearsal
        replica.Reset();
    }

    /// <summary>Starts from one of the trial's checkpoints. If the data or the step has changed since, takes its tensors as <c>start_from</c> does.</summary>
    /// <exception cref="CheckpointException">The checkpoint is gone or damaged.</exception>
    public void Load(WrittenCheckpoint checkpoint)
    {
        if (HasOtherData(checkpoint.Manifest, replica.Data) || !TryLoad(checkpoint))
        {
            StartFrom(checkpoint.Path, SourceCheckpoint.OriginOf(checkpoint.Manifest));
        }
    }

    /// <summary>Starts from the checkpoint from which the trial has started.</summary>
    /// <inheritdoc cref="Load" path="/exception"/>
    public void StartFrom(string folder, string origin) => replica.StartFrom(folder, origin);

    /// <summary>Computes the state after a step, and saves it as a checkpoint with the epoch 0.</summary>
    /// <param name="choose">Called after all comparisons. Returns the folder, and the <see cref="CheckpointManifest.Approximation"/>.</param>
    /// <exception cref="DivergedException">The state isn't finite, or the trial has diverged before the step.</exception>
    public WrittenCheckpoint Save(int step, Func<(CheckpointFolder Folder, string? Approximation)> choose)
    {
        ICheckpointContent? copy = null;
        CheckpointFacts? facts = null;
        try
        {
            Run(step, run =>
            {
                if (replica.ListNonFinite() is [_, ..] names)
                {
                    throw new DivergedException(
                        $"after step {step}, there is a NaN or an infinity in {CountText.List(names)}; name an earlier step"
                    );
                }

                // A proof rehearses the next step, which may be the one that fails.
                copy = replica.Copy(isRecomputed: true);
                facts = CheckpointRecorder.Describe(
                    run,
                    copy,
                    replica.ReadHistory().ListMetrics(),
                    replica.ReadHistory().AfterReport()
                );
            });
            replica.ThrowIfUnreliable();
            var (folder, approximation) = choose();
            var marked = facts! with { Epoch = 0, Inexact = approximation is not null, Approximation = approximation };
            var content = copy!;
            return folder.Write(step, content.WriteWeights, content.WriteOptimizer, marked);
        }
        finally
        {
            copy?.Dispose();
        }
    }

    private bool TryLoad(WrittenCheckpoint checkpoint)
    {
        try
        {
            replica.Load(new CheckpointFolder(Path.GetDirectoryName(checkpoint.Path)!), checkpoint.Name, TrialHash);
            return true;
        }
        catch (Exception e) when (e.InnerException is ChangedTrainingException change)
        {
            differs($"its loop has changed: {change.Message}");
            return false;
        }
    }

    /// <summary>Trains up to a step, and then on to the trial's next report.</summary>
    /// <param name="reached">Called when the replica has the state after <paramref name="step"/>.</param>
    public void Run(int step, Action<TrainingRun> reached)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(step, replica.Step);
        var quorum = new Quorum(TrialId, epoch: 1, ["recomputation"], [new Uri("http://localhost")]);
        using var alone = new ExchangeHub().Join(quorum, 0, ExchangeTimeouts.Default, CancellationToken.None);
        var run = new TrainingRun
        {
            Replica = replica,
            ActivationMemory = ActivationMemory.OneShard, // the trial may have had many devices
            Communicator = alone,
            Checkpoints = new CheckpointFolder(Path.GetTempPath()), // only the training loop writes into these folders
            SamplesFolder = "",
            TrialHash = TrialHash,
            Trial = Trial,
            Report = _ => { },
            CheckpointWritten = _ => { },
            StopRequested = () => false,
        };
        using var steps = replica.OpenSteps(run);
        var first = replica.Step;
        var end = FindEnd(reports, step);
        var reported = reports.ToDictionary(report => report.Step);
        while (replica.Step < step)
        {
            ThrowIfTrialHasDiverged();
            RunStep();
        }

        reached(run);
        while (replica.Step < end)
        {
            RunStep();
        }

        void RunStep()
        {
            steps.Run(run.StopRequested, abort);
            if (reported.TryGetValue(replica.Step, out var report))
            {
                CompareLosses(report);
            }

            Progress((double)(replica.Step - first) / (end - first));
        }
    }

    /// <summary>A failed trial may have made steps after its last report, unless that report shows its divergence.</summary>
    private void ThrowIfTrialHasDiverged()
    {
        var isAtLastReport = reports is [.., var last] && last.Step == replica.Step;
        if (isAtLastReport && replica.FindDivergence(checksState: true) is not null)
        {
            throw new DivergedException(
                $"{TrialId} has diverged and ended at step {replica.Step}; name an earlier step"
            );
        }
    }

    private void CompareLosses(StepReport report)
    {
        foreach (var (name, loss) in replica.ReadHistory().Losses)
        {
            if (report.Metrics.TryGetValue(name, out var trained) && !trained.Equals(loss))
            {
                differs(
                    FormattableString.Invariant(
                        $"its {name} at step {report.Step} was {trained:R}, but is {loss:R} here, so the code, the data, a library or the hardware differs"
                    )
                );
                return;
            }
        }
    }
}
