using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Tests;

/// <summary>A sweep with the product's decisions, and with real files in its folder. A function stands in for the training.</summary>
internal sealed class UntrainedSweep
{
    /// <summary>The steps between two measurements. Each of these stretches takes an hour.</summary>
    public const int Every = 10;

    public static readonly Requester Owner = new(FakeCluster.Caller, IsOperator: false);

    private readonly Func<TrialRecord, int, double> _measure;
    private long _turn;

    /// <param name="measure">Returns a trial's goal at a step. The metric <c>seen</c> is the step itself.</param>
    public UntrainedSweep(string results, SweepSpec spec, Func<TrialRecord, int, double> measure)
    {
        _measure = measure;
        Folder = new ResultsLayout(results).GetSweep(spec.Name);
        var created = SweepPlan.Create(ResolvedSpec.Of(spec).Complete, DateTimeOffset.UnixEpoch);
        State = SweepPlan.Next(created with { SubmittedBy = Owner.Name });
        Folder.WriteSpec(State.Spec!);
        WriteSummary();
    }

    public SweepFolder Folder { get; }

    public CoordinatorState State { get; set; }

    /// <summary>Returns a random search over <c>lr</c>, whose loop validates and draws no pictures.</summary>
    public static SweepSpec CreateSearch(string id, int trials, int steps) =>
        new()
        {
            Name = id,
            Method = "random",
            Seed = 7,
            Goal =
            {
                new Metric { Name = "accuracy", Direction = "maximize" },
            },
            Parameters =
            {
                ["arguments.lr"] = new ParameterSpec
                {
                    Distribution = "uniform",
                    Min = 0.1,
                    Max = 1,
                },
            },
            Limits = new()
            {
                MaxTrials = trials,
                MaxConcurrent = 3,
                MaxFailed = trials,
            },
            Trial = new()
            {
                Module = $"train.py:main@sha256:{new string('a', 64)}",
                Steps = steps,
                Checkpoint = new() { Every = Every },
            },
        };

    public static double ReadRate(TrialRecord trial) => trial.Parameters.Fields["arguments.lr"].NumberValue;

    /// <summary>Returns what a server answers.</summary>
    public Sweep Show() => CreateView().Create(State, State.Trials);

    /// <summary>Trains until the sweep has ended, and writes its files.</summary>
    public UntrainedSweep Finish()
    {
        for (var turn = 0; !State.Phase.HasEnded(); turn++)
        {
            var live = State.Live().ToList();
            Advance(live[turn % live.Count]);
            Decide();
        }

        WriteDecisions();
        WriteSummary();
        return this;
    }

    /// <summary>Lets a trial stop or train to its next measurement, and takes its report.</summary>
    /// <param name="interruption">The phase to report instead of the usual one, such as a failure.</param>
    public void Advance(TrialRecord trial, TrialPhase? interruption = null)
    {
        var last = SweepPlan.GetLastStep(State.Spec!, trial);
        var halts = trial.Stop || trial.PauseStep is not null;
        var step = halts ? trial.Step : Math.Min(last, ((trial.Step / Every) + 1) * Every);
        CheckpointEntry[] saved = step > trial.Step ? [Save(trial, step)] : [];
        var phase = (step == last, halts) switch
        {
            (true, _) when interruption != TrialPhase.Running => TrialPhase.Succeeded,
            (_, true) => TrialPhase.Stopped,
            _ => interruption ?? TrialPhase.Running,
        };

        // A trial that fails has trained on after its checkpoint.
        var metrics = new Dictionary<string, double>((saved.FirstOrDefault() ?? trial.LastMeasured)?.Metrics ?? []);
        if (phase == TrialPhase.Failed)
        {
            metrics["loss"] = double.PositiveInfinity;
            step++;
        }

        var report = new TrialReport(trial.Run, phase, $"{phase}", Epoch: 1, step, metrics, [], saved, Revision: step)
        {
            Identity = State.Identity,
            StartedAt = DateTimeOffset.UnixEpoch,
            StepsPerEpoch = halts ? null : Every,
            ValidationMetrics = TrainingWay.Of(State.Spec).ListValidated([State.Spec!.Goal[0].Name, "seen"]),
            Times = new() { Until = DateTimeOffset.UnixEpoch, Training = TimeSpan.FromHours(step / Every) },
        };
        State = SweepPlan.ApplyReports(State, new Dictionary<int, TrialReport> { [trial.Index] = report });
    }

    /// <summary>Makes the sweep's next decisions, and deletes the checkpoints that it no longer keeps.</summary>
    public void Decide()
    {
        foreach (var dropped in State.CheckpointsToDelete)
        {
            Directory.Delete(Folder.GetTrial(dropped.Trial).GetCheckpoint(dropped.Name), recursive: true);
        }

        State = SweepPlan.Next(State with { CheckpointsToDelete = [] });
    }

    /// <summary>Completes the spec of a request for more steps, and returns the plan as a server does.</summary>
    public (ExtensionPlan? Plan, string? Refusal) Plan(ExtendRequest request)
    {
        if (request.HasSteps)
        {
            request.Spec = ResolvedSpec.Of(StoredChoices.WithLength(State.Spec!, request)).Complete;
        }

        return ExtensionPlanner.Plan(State, request, Owner);
    }

    /// <summary>Carries out a request that <see cref="Plan"/> has accepted.</summary>
    public async Task Extend(ExtendRequest request)
    {
        if (LongerTraining.Find(State.Spec!, request.Spec) is { } longer)
        {
            WriteDecisions();
            var change = await new SuccessorFolder(Folder, State, longer, call: null, TimeProvider.System).Write(
                CreateView()
            );
            Assert.Null(change.Refusal);
            State = new DecisionFile(Folder, NullLogger.Instance).Read()!;
            _turn++;
        }

        State = SweepExtension.Extend(State, request).State!;
    }

    public void WriteDecisions()
    {
        var batch = new SweepBatch
        {
            Turn = ++_turn,
            Sweep = State,
            Count = State.Trials.Count,
            Trials = [],
        };
        DecisionFile.WriteAll(Folder.Decisions, batch.CreateSnapshot(State));

        // A reader would wait to see whether somebody still touches a fresh file.
        File.SetLastWriteTimeUtc(Folder.Decisions, File.GetLastWriteTimeUtc(Folder.Decisions).AddHours(-1));
    }

    public void WriteSummary() => File.WriteAllText(Folder.Summary, ResultsJson.Write(Show()));

    private SweepView CreateView()
    {
        var live = new LiveTrials(TimeProvider.System, NullLogger.Instance);
        live.BumpRevision(_turn, []);
        return new(Folder, live, isSimulated: false);
    }

    private CheckpointEntry Save(TrialRecord trial, int step)
    {
        var id = new TrialId(Folder.Id, trial.Index);
        var folders = Folder.GetTrial(trial.Index);
        Dictionary<string, double> losses = new() { ["loss"] = 1.0 / step };
        Dictionary<string, double> measured = new()
        {
            [State.Spec!.Goal[0].Name] = _measure(trial, step),
            ["seen"] = step,
        };
        var facts = new CheckpointFacts(
            $"{id}",
            TrialHash.Of(SweepPlan.Resolve(State.Spec, trial)),
            Epoch: 1,
            "cpu",
            losses
        );
        var snapshot = new TrainingSnapshot(
            step,
            [new TensorRecord("weight", [2], new float[] { trial.Index, step })],
            []
        );
        var isValidated = State.Spec.Trial.HasModule && step % Every == 0;
        facts = facts with { Validation = isValidated ? new(step, Every, measured) : null };
        var written = new CheckpointFolder(folders.Checkpoints).Write(snapshot, facts);
        var entry = CheckpointEntry.From(isValidated ? written : CheckpointFolder.AddSampleMetrics(written, measured));
        MetricsLine[] lines =
        [
            new($"{id}", step, 1, LineKind.Losses, losses),
            new($"{id}", step, 1, LineKind.Checkpoint, entry.Metrics),
        ];
        File.AppendAllLines(folders.Metrics, lines.Select(line => line.Write()));
        return entry;
    }
}
