using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Cluster.Trials;

/// <summary>The metrics that a trial has reported, stored in metrics.jsonl, and its skipped updates. Also numbers the trial's changes, see <see cref="Revision"/>.</summary>
/// <param name="claim">The right to write into the sweep's folder. Null to write without a check.</param>
internal sealed class TrialMetrics(TrialId id, string path, TimeProvider time, SweepClaim? claim)
{
    private readonly MetricsFile _file = new(path, claim);
    private readonly string _skipsPath = new TrialFolders(Path.GetDirectoryName(path)!).Skips;
    private IReadOnlyList<TrialSkip> _skips = [];
    private LatestMetrics _latest = new();
    private uint _truncatedFor;

    /// <summary>For each step, the number of metrics that the file has of its checkpoint. Null until it's needed.</summary>
    private Dictionary<int, int>? _checkpoints;

    public int Step => _latest.Step;

    public Dictionary<string, double> Latest => _latest.Values;

    /// <inheritdoc cref="LatestMetrics.Start"/>
    public Dictionary<string, double>? Start => _latest.Start;

    /// <inheritdoc cref="LatestMetrics.OfCheckpoints"/>
    public string[] OfCheckpoints => _latest.OfCheckpoints;

    /// <summary>The first skipped update in words, with its explanation. Null if there is none.</summary>
    public string? FirstSkip => _skips is [var first, ..] ? SkipText.Describe(first) : null;

    /// <inheritdoc cref="LatestMetrics.MeanContrast"/>
    public (int Step, double Loss) MeanContrast => _latest.MeanContrast;

    /// <summary>Time of the last report. Null if there is none.</summary>
    public DateTimeOffset? ReportedAt => _latest.At;

    /// <summary>
    /// A number that differs after every change, even if the grain has moved to another silo. Compare it only for equality, not for order.
    /// </summary>
    public long Revision { get; private set; }

    public static async Task<TrialMetrics> Open(TrialId id, string path, TimeProvider time, SweepClaim? claim = null)
    {
        var journal = new TrialMetrics(id, path, time, claim);
        journal.BumpRevision();
        journal._latest = await journal._file.ReadLatest();
        journal._skips = await Task.Run(() => SkipFile.Read(journal._skipsPath));
        return journal;
    }

    public void BumpRevision() => Revision = Math.Max(Revision + 1, time.GetUtcNow().ToUnixTimeMilliseconds());

    /// <summary>Adds losses, except those that metrics.jsonl already has. The losses must be ordered by step.</summary>
    /// <param name="firstStep">The step at which the trial begins. A report of that step has the metrics of its start, and may come late.</param>
    /// <param name="validations">The metrics of the checkpoints among these steps that a loop has validated.</param>
    public async Task AddLosses(
        uint epoch,
        IEnumerable<(int Step, Dictionary<string, double> Metrics)> losses,
        int firstStep = 0,
        IReadOnlyDictionary<int, Dictionary<string, double>>? validations = null
    )
    {
        await RequireClaim();
        List<MetricsLine> lines = [];
        foreach (var (step, metrics) in losses.DistinctBy(loss => loss.Step))
        {
            if (step == firstStep && _latest.Start is null)
            {
                lines.Add(CreateLine(epoch, step, LineKind.Start, metrics));
            }
            else if (step > Math.Max(firstStep, _latest.StepOfLosses))
            {
                lines.Add(CreateLine(epoch, step, LineKind.Losses, metrics));
            }

            if (validations?.GetValueOrDefault(step) is { } validated && await AreNew(step, validated))
            {
                lines.Add(CreateLine(epoch, step, LineKind.Checkpoint, validated));
            }
        }

        await Add(lines);
    }

    /// <summary>Adds skipped updates, except those that skips.jsonl already has.</summary>
    public Task AddSkips(IEnumerable<TrialSkip> skips) => ReplaceSkips(SkipList.Merge(_skips, skips));

    /// <summary>Adds the metrics of a checkpoint, unless the file has them already, or the checkpoint still waits for them.</summary>
    public async Task Add(uint epoch, CheckpointEntry checkpoint)
    {
        await RequireClaim();
        if (
            checkpoint is { HasMetrics: true, IsUnmeasured: false }
            && await AreNew(checkpoint.Step, checkpoint.Metrics)
        )
        {
            await Add([CreateLine(epoch, checkpoint.Step, LineKind.Checkpoint, checkpoint.Metrics)]);
        }
    }

    /// <summary>
    /// Removes the reports of steps that the trial is about to repeat. This happens once for
    /// each new quorum (set of workers), before its workers get the state from which they start.
    /// </summary>
    public async Task TruncateToSource(QuorumState now, int updatesPerStep)
    {
        if (now.Source is not { } source || _truncatedFor == now.Epoch)
        {
            return;
        }

        await RequireClaim();
        await _file.TruncateAfter((int)(source.Commit.Updates / updatesPerStep));
        await ReplaceSkips(SkipList.Truncate(_skips, source.Commit.Updates, updatesPerStep));
        _truncatedFor = now.Epoch;
        _checkpoints = null;
        _latest = await _file.ReadLatest();
        BumpRevision();
    }

    /// <summary>Closes the file. The next report opens it again.</summary>
    public void Close() => _file.Close();

    /// <exception cref="IOException">The sweep's folder isn't that of this trial now.</exception>
    private async Task RequireClaim()
    {
        if (claim is not null && await Task.Run(claim.Check) is { IsOwn: false } lost)
        {
            Close(); // an open file would follow a renamed folder
            throw new IOException(lost.Reason);
        }
    }

    private async Task ReplaceSkips(IReadOnlyList<TrialSkip> skips)
    {
        if (!skips.SequenceEqual(_skips))
        {
            await Task.Run(() => SkipFile.Write(_skipsPath, skips, claim));
            _skips = skips;
            BumpRevision();
        }
    }

    /// <summary>Returns true unless the file has these metrics of a checkpoint already.</summary>
    private async Task<bool> AreNew(int step, Dictionary<string, double> metrics)
    {
        _checkpoints ??= await _file.CountCheckpointMetrics();
        return metrics.Count > _checkpoints.GetValueOrDefault(step);
    }

    private MetricsLine CreateLine(uint epoch, int step, LineKind kind, Dictionary<string, double> metrics) =>
        new($"{id}", step, epoch, kind, metrics) { At = time.GetUtcNow() };

    private async Task Add(List<MetricsLine> lines)
    {
        if (lines.Count == 0)
        {
            return;
        }

        await _file.Append(lines);
        foreach (var line in lines)
        {
            _latest.Add(line);
            if (line.Kind == LineKind.Checkpoint)
            {
                _checkpoints?[line.Step] = line.Metrics.Count;
            }
        }

        BumpRevision();
    }
}

/// <summary>
/// The latest value of each metric. A checkpoint is reported when it's saved, which may be after
/// reports of later steps. So a value is replaced only by one from the same step or a later one.
/// Diagnostic metrics are left out: they only make sense as curves, and would flood every table and record.
/// </summary>
internal sealed class LatestMetrics
{
    /// <summary>Fewest reports in <see cref="MeanContrast"/>. A report may have the loss of a single condition, which is very noisy.</summary>
    private const int FewestReports = 10;

    private readonly Dictionary<string, (int Step, double Value)> _metrics = [];
    private readonly HashSet<string> _curves = [];
    private (double Sum, int Count) _contrast;

    /// <summary>The step of the latest checkpoint, and the mean <c>loss_contra</c> of the reports since the one before. Step 0 if there is none.</summary>
    public (int Step, double Loss) MeanContrast { get; private set; }

    /// <summary>The highest step that was reported.</summary>
    public int Step { get; private set; }

    /// <summary>The highest step whose losses were reported. A checkpoint of the same step may be reported before or after them.</summary>
    public int StepOfLosses { get; private set; }

    /// <summary>Time of the latest report. Null if it isn't known.</summary>
    public DateTimeOffset? At { get; private set; }

    /// <summary>The metrics of the weights from which the trial has started. Null if they weren't measured.</summary>
    public Dictionary<string, double>? Start { get; private set; }

    /// <summary>A copy of the current values.</summary>
    public Dictionary<string, double> Values =>
        _metrics.ToDictionary(metric => metric.Key, metric => metric.Value.Value);

    /// <summary>The names that only checkpoints have had, in alphabetical order. Empty until the first losses show which those are.</summary>
    public string[] OfCheckpoints =>
        StepOfLosses == 0
            ? []
            :
            [
                .. _metrics
                    .Keys.Except(_curves)
                    .Where(name => !MetricNames.IsAuxiliary(name))
                    .Order(StringComparer.Ordinal),
            ];

    public void Add(MetricsLine line)
    {
        if (line.Kind == LineKind.Start)
        {
            Start = line.Metrics.ToDictionary();
            return;
        }

        Step = Math.Max(Step, line.Step);
        At = line.At ?? At;
        if (line.Kind == LineKind.Losses)
        {
            StepOfLosses = Math.Max(StepOfLosses, line.Step);
            _curves.UnionWith(line.Metrics.Keys);
            if (line.Metrics.TryGetValue(MetricNames.LossContra, out var loss) && double.IsFinite(loss))
            {
                _contrast = (_contrast.Sum + loss, _contrast.Count + 1);
            }
        }
        else if (line.Step > MeanContrast.Step && _contrast.Count >= FewestReports)
        {
            MeanContrast = (line.Step, _contrast.Sum / _contrast.Count);
            _contrast = default;
        }

        foreach (var (name, value) in line.Metrics)
        {
            // A checkpoint has no diagnostic metrics. If it has such a name, that's a loop's own, such as lr/g.
            var isNewest = _metrics.TryGetValue(name, out var known)
                ? line.Step >= known.Step
                : line.Kind == LineKind.Checkpoint || !MetricNames.IsDiagnostic(name);
            if (isNewest)
            {
                _metrics[name] = (line.Step, value);
            }
        }
    }
}
