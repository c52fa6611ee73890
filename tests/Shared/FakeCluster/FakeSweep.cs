using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Tests;

/// <summary>Sweeps for a <see cref="FakeCluster"/>.</summary>
internal static class FakeSweep
{
    public const int Steps = 1500,
        Every = 250;

    private static readonly DateTimeOffset _start = new(2026, 11, 23, 12, 0, 0, TimeSpan.Zero);

    /// <summary>Returns the sweep "demo", whose only trial is half done.</summary>
    public static Sweep Demo() =>
        new()
        {
            Id = "demo",
            Spec = new SweepSpec
            {
                Name = "demo",
                Trial = new TrialSpec { BatchSize = 32 },
            },
            Status = new SweepStatus
            {
                State = State.Running,
                Reason = "1 of 1 trials running",
                Revision = 3,
                SubmittedAt = Timestamp.FromDateTimeOffset(new(2026, 11, 23, 12, 0, 0, TimeSpan.Zero)),
                Best = "demo/0",
                Results = "/results/demo",
                SubmittedBy = "alice",
                Team = "vision",
                TimeSpent = new TimeSpent
                {
                    Queued = 900,
                    Training = 2700,
                    DeviceSeconds = 5400,
                },
                Trials =
                {
                    new Trial
                    {
                        Id = "demo/0",
                        State = State.Running,
                        Step = 100,
                        Steps = 200,
                        Parameters = { ["tau"] = Value.ForNumber(0.5) },
                        Metrics =
                        {
                            ["loss_d"] = 1.25,
                            ["loss_g"] = double.NaN,
                            ["samples_per_s"] = 64,
                            ["diversity"] = 0.31,
                        },
                        Devices = { "silo-0/cpu0" },
                        Start = "trains on 1 device from the beginning",
                        Sample = "/results/demo/trials/0/samples/step-000100.png",
                        Checkpoint = new Checkpoint
                        {
                            TrialId = "demo/0",
                            Name = "step-000100-e1",
                            Path = "/results/demo/trials/0/checkpoints/step-000100-e1",
                            Step = 100,
                            Epoch = 1,
                            WeightsSha256 = "aa",
                            StateSha256 = "bb",
                            Metrics = { ["diversity"] = 0.31 },
                        },
                    },
                },
            },
        };

    /// <summary>Puts a sweep and all its trials into a state.</summary>
    public static Sweep With(Sweep sweep, State state, int step)
    {
        sweep.Status.State = state;
        sweep.Status.Reason = $"the sweep {state}";
        foreach (var trial in sweep.Status.Trials)
        {
            trial.State = state;
            trial.Step = step;
        }

        return sweep;
    }

    /// <summary>Returns a sweep over three settings: one matters a lot, one a little, and one not at all.</summary>
    /// <param name="running">Number of running trials. The same number of queued trials follows them at the end of the list.</param>
    public static Sweep Create(string id, int trials, int running = 2, bool withWords = false)
    {
        var random = new Random(1);
        var spec = new SweepSpec
        {
            Name = id,
            Goal =
            {
                new Metric { Name = "diversity", Direction = "maximize" },
            },
            Method = "random",
            Limits = new() { MaxTrials = trials },
            Resources = new() { Workers = WorkerCount.Exactly(2) },
            Parameters =
            {
                ["lambda_contra"] = new()
                {
                    Distribution = "log_uniform",
                    Min = 0.1,
                    Max = 10,
                },
                ["tau"] = new()
                {
                    Distribution = "uniform",
                    Min = 0.2,
                    Max = 1,
                },
                ["radius"] = new()
                {
                    Distribution = "log_uniform",
                    Min = 0.001,
                    Max = 1,
                },
            },
            Trial = new()
            {
                Dataset = new() { Name = "fashion-mnist" },
                Steps = Steps,
                Checkpoint = new() { Every = Every },
            },
        };
        if (withWords)
        {
            spec.Parameters["diversity_loss"] = new()
            {
                Values = { Value.ForString("divco"), Value.ForString("mode_seeking"), Value.ForString("none") },
            };
        }

        var sweep = new Sweep
        {
            Id = id,
            Spec = ResolvedSpec.Of(spec).Complete,
            Status = new()
            {
                State = State.Running,
                Reason = $"{running} trials are training",
                Revision = 7,
                SubmittedAt = _start.ToTimestamp(),
                SubmittedBy = FakeCluster.Caller,
                Team = "vision",
                TimeSpent = new()
                {
                    Queued = 7500,
                    Training = 90_000,
                    Repeating = 61,
                    DeviceSeconds = 180_000,
                },
            },
        };
        for (var index = 0; index < trials; index++)
        {
            sweep.Status.Trials.Add(
                Draw(
                    id,
                    index,
                    random,
                    index >= trials - running ? State.Queued
                        : index >= trials - (2 * running) ? State.Running
                        : State.Succeeded,
                    withWords
                )
            );
        }

        return sweep;
    }

    /// <summary>Changes a sweep to the default metric, and keeps the order of its trials.</summary>
    public static Sweep ByImageDistance(Sweep sweep)
    {
        sweep.Spec.Goal.Clear();
        sweep.Spec.Goal.Add(new Metric { Name = MetricNames.ImageDistance, Direction = "minimize" });
        foreach (var trial in sweep.Status.Trials.Where(trial => trial.HasValue))
        {
            trial.Metrics[MetricNames.ImageDistance] = trial.Value = 0.72 - trial.Value;
        }

        return sweep;
    }

    /// <summary>Returns a sweep whose trials all failed before their first checkpoint, two for one reason and one for another.</summary>
    public static Sweep Failed(string id)
    {
        const string Diverged =
            "loss_adv became NaN at step 5: the training has diverged; lower optimizer.lr (now 1) or the weights of the losses";
        var sweep = Create(id, 3, running: 0);
        sweep.Status.State = State.Failed;
        sweep.Status.Reason = "3 failed of 3 trials";
        foreach (var (i, trial) in sweep.Status.Trials.Index())
        {
            trial.ClearValue();
            trial.Metrics.Clear();
            trial.Collapse = null;
            trial.State = State.Failed;
            trial.Step = i == 1 ? 0 : 5;
            trial.Reason =
                i == 1
                    ? "worker-0/cpu0: out of GPU memory: needed 2 GiB, but only 1 GiB of 24 GiB is free"
                    : $"worker-0/cpu0: {Diverged}";
            trial.Events[^1].Step = trial.Step;
            trial.Events[^1].Text = trial.Reason;
            while (trial.Events.Count > 2)
            {
                trial.Events.RemoveAt(1);
            }
        }

        return sweep;
    }

    /// <summary>Updates the counts, results, ranks and best trial of a sweep from its trials.</summary>
    public static Sweep UpdateSummary(Sweep sweep)
    {
        var trials = sweep.Status.Trials;
        int Count(State state) => trials.Count(trial => trial.State == state);
        sweep.Status.Counts = new()
        {
            Total = trials.Count,
            Queued = Count(State.Queued),
            Running = Count(State.Running),
            Stopped = Count(State.Stopped),
            Succeeded = Count(State.Succeeded),
            Failed = Count(State.Failed),
            Paused = Count(State.Paused),
        };
        foreach (var trial in trials)
        {
            trial.ClearRank();
            if (trial.HasValue)
            {
                trial.ResultStep = trial.HasBestStep ? trial.BestStep : trial.Step / Every * Every;
                trial.ResultSample = TrialFolders.NamePicture(trial.ResultStep);
                trial.ResultMetrics.Clear();
                trial.ResultMetrics.Add(trial.BestCheckpoint?.Metrics ?? trial.Metrics);
            }
        }

        var ranked = trials
            .Where(trial => trial is { HasValue: true, State: not State.Failed, Collapse: null })
            .OrderBy(trial => trial.State != State.Succeeded)
            .ThenBy(trial => sweep.Spec.Goal[0].Direction == "maximize" ? -trial.Value : trial.Value)
            .ToList();
        foreach (var (i, trial) in ranked.Index())
        {
            trial.Rank = i + 1;
        }

        if (ranked.Count > 0)
        {
            sweep.Status.Best = ranked[0].Id;
            sweep.Status.BestValue = ranked[0].Value;
        }

        return sweep;
    }

    public static IEnumerable<Trial> BestFirst(IEnumerable<Trial> trials) =>
        trials.OrderBy(trial => trial.HasRank ? trial.Rank : int.MaxValue);

    public static Checkpoint CheckpointOf(Trial trial, int step) =>
        new()
        {
            TrialId = trial.Id,
            Name = $"step-{step:000000}-e1",
            Step = step,
            Epoch = 1,
            Metrics = { [MetricOf(trial)] = At(trial, step) },
            WeightsSha256 = new string('a', 64),
            StateSha256 = new string('b', 64),
            WrittenAt = _start.AddSeconds(step / 10.0).ToTimestamp(),
        };

    public static IEnumerable<MetricsReport> HistoryOf(Trial trial)
    {
        var random = new Random(TrialId.Parse(trial.Id).Index);
        for (var step = 10; step <= trial.Step; step += 10)
        {
            var progress = step / (double)Steps;
            var isAlone = step is > 150 and <= 200 && trial.Events.Any(one => one.Kind == "worker_lost");
            var report = new MetricsReport
            {
                Step = step,
                At = _start.AddSeconds(step / 20.0).ToTimestamp(),
                Metrics =
                {
                    ["loss_d"] = 1.1 + (0.15 * random.NextDouble()),
                    ["loss_g"] = 1.9 + (2.5 * Math.Exp(-5 * progress)) + (0.5 * random.NextDouble()),
                    ["loss_contra"] = 1.2 + Math.Exp(-3 * progress) + (0.1 * random.NextDouble()),
                    ["samples_per_s"] = (isAlone ? 150 : 280) + (15 * random.NextDouble()),
                },
            };
            if (step % 50 == 0)
            {
                report.Metrics[MetricOf(trial)] = At(trial, step);
            }

            yield return report;
        }
    }

    private static string MetricOf(Trial trial) =>
        trial.Metrics.ContainsKey(MetricNames.ImageDistance) ? MetricNames.ImageDistance : "diversity";

    private static double At(Trial trial, int step)
    {
        var start = MetricOf(trial) == "diversity" ? 0 : 0.72;
        var end = trial.HasValue ? trial.Value : 0.5;
        return start + ((end - start) * (1 - Math.Exp(-4.0 * step / Steps)) / (1 - Math.Exp(-4)));
    }

    private static Trial Draw(string sweep, int index, Random random, State state, bool withWords)
    {
        var weight = Math.Pow(10, (2 * random.NextDouble()) - 1);
        var tau = 0.2 + (0.8 * random.NextDouble());
        var radius = Math.Pow(10, -3 * random.NextDouble());
        var objective = random.Next(3);
        var noise = random.NextDouble();
        var fails = random.NextDouble() < 0.01 || index == 3;
        state = state == State.Succeeded && fails ? State.Failed : state;
        state = state == State.Succeeded && index % 7 == 5 ? State.Paused : state;
        var trial = new Trial
        {
            Id = $"{sweep}/{index}",
            State = state,
            Reason = state switch
            {
                State.Failed =>
                    "loss_g became NaN at step 412: the training has diverged; lower optimizer.lr (now 0.1) or the weights of the losses",
                State.Queued => "created",
                State.Paused => Place(index),
                _ => "",
            },
            SearchReason = "drawn at random",
            StoppingReason = state == State.Paused ? Place(index) : "",
            Steps = Steps,
            Step = state switch
            {
                State.Queued => 0,
                State.Running => 400 + (index % 7 * 100),
                State.Failed => 412,
                State.Paused => 500,
                _ => Steps,
            },
            Revision = 1,
            Epoch = 1,
            Collapse = index == 9 ? new() { Step = 300, Reason = "loss_d became NaN or infinite" } : null,
            Parameters =
            {
                ["lambda_contra"] = Value.ForNumber(weight),
                ["tau"] = Value.ForNumber(tau),
                ["radius"] = Value.ForNumber(radius),
            },
        };
        if (withWords)
        {
            trial.Parameters["diversity_loss"] = Value.ForString(
                objective switch
                {
                    0 => "divco",
                    1 => "mode_seeking",
                    _ => "none",
                }
            );
        }

        if (state == State.Queued)
        {
            return trial;
        }

        trial.StartedAt = _start.AddSeconds(index * 3).ToTimestamp();
        trial.EndedAt = state == State.Running ? null : _start.AddSeconds((index * 3) + 78).ToTimestamp();
        trial.TimeSpent = new() { Training = 78 };
        trial.Devices.Add(["worker-0/cpu0", "worker-1/cpu0"]);
        trial.Value =
            0.62
            - (0.16 * Math.Pow(Math.Log10(weight) - 0.35, 2))
            - (0.25 * Math.Pow(tau - 0.5, 2))
            + (0.1 * (noise - 0.5))
            - (withWords ? 0.07 * objective : 0);
        trial.Metrics.Add(
            new Dictionary<string, double>
            {
                ["diversity"] = trial.Value,
                ["loss_d"] = 1.1 + (0.2 * noise),
                ["loss_g"] = 2.4 - noise,
                ["samples_per_s"] = 270 + (9 * noise),
            }
        );
        trial.Events.Add(Happened(0, 0, "started", "begins on worker-0/cpu0 and worker-1/cpu0", 2));
        if (index % 2 == 0)
        {
            trial.Events.Add(Happened(8, 150, "worker_lost", "worker-1/cpu0 is lost: its server no longer answers", 1));
            trial.Events.Add(
                Happened(11, 195, "worker_joined", "worker-1/cpu0 is back and copies the state from worker-0/cpu0", 2)
            );
        }

        if (state != State.Running)
        {
            trial.Events.Add(
                Happened(
                    78,
                    trial.Step,
                    "ended",
                    state is State.Failed or State.Paused ? trial.Reason : "all steps are done",
                    0
                )
            );
        }

        return trial;

        static string Place(int index) => $"rank {9 + (index % 20)} of 30 at step 500; only the best 10 continue";

        TrialEvent Happened(int seconds, int step, string kind, string text, int workers) =>
            new()
            {
                At = _start.AddSeconds((index * 3) + seconds).ToTimestamp(),
                Step = step,
                Kind = kind,
                Text = text,
                Workers = workers,
            };
    }
}
