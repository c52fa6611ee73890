using DivCo.Cluster.Trials;
using DivCo.Protocol.Rules;
using DivCo.Protocol.Search;
using DivCo.Protocol.V1;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The result of simulating a sweep with another stopping rule or search method. The simulation doesn't
/// train. It uses the recorded curves of the sweep's trials. If a search method proposes new settings, the
/// recorded trial with the closest settings is used instead. All steps are assumed to take the same time.
/// </summary>
/// <param name="Trials">Number of trials that the simulation started.</param>
/// <param name="Steps">Number of steps of all trials together.</param>
/// <param name="Best">The best trial of the simulation, by its index in the recorded sweep. Null if no trial has a value.</param>
/// <param name="Value">The best trial's value of the first metric.</param>
/// <param name="BestBegun">
/// Position at which the simulation started the best trial of the recorded sweep, counted from 1. Null if it didn't start that trial.
/// </param>
/// <param name="CutShort">
/// Number of trials that would have trained beyond their last recorded step. They end there, with their last recorded value.
/// </param>
internal sealed record WhatIf(int Trials, long Steps, int? Best, double? Value, int? BestBegun, int CutShort)
{
    /// <summary>Returns the result of the recorded sweep itself, for comparison.</summary>
    public static WhatIf FromRecording(IReadOnlyList<SweepEvent> events)
    {
        var state = Restore(events);
        return Create(state, [.. state.Trials.Select(trial => trial.Index)], TrialRanking.FindBest(state)?.Index, 0);
    }

    /// <param name="events">All lines of decisions.jsonl, in their order.</param>
    /// <param name="rule">The stopping rule to try. Null to train every trial to its end.</param>
    /// <param name="method">The search method to try. Null to keep the recorded order of the trials.</param>
    public static WhatIf Simulate(IReadOnlyList<SweepEvent> events, EarlyTerminate? rule, string? method)
    {
        var recorded = Restore(events);
        var spec = recorded.Spec!.Clone();
        spec.EarlyTerminate = rule;
        spec.Confirm = null;
        spec.Method = method ?? SearchMethods.Random;
        spec.ClearOrder();
        spec.Limits.MaxTrials = recorded.Trials.Count;
        spec.Limits.MaxFailed = recorded.Trials.Count;
        if (method is null)
        {
            // Search the seed too, so that all settings are different. Otherwise, recorded trials with equal settings would be tried only once.
            spec.Parameters["seed"] = new ParameterSpec
            {
                Distribution = Distributions.IntUniform,
                Min = 0,
                Max = int.MaxValue,
            };
        }

        return new Simulation(recorded, ReadCurves(events), spec, keepsOrder: method is null).Run();
    }

    /// <param name="origins">For each trial of the sweep, in starting order, the index of the recorded trial whose results it uses.</param>
    private static WhatIf Create(CoordinatorState state, List<int> origins, int? bestRecorded, int cutShort)
    {
        var best = TrialRanking.FindBest(state);
        var position = bestRecorded is { } index ? origins.IndexOf(index) : -1;
        int? bestBegun = position < 0 ? null : position + 1;
        return new WhatIf(
            state.Trials.Count,
            state.Trials.Sum(trial => (long)trial.Step),
            best is null ? null : origins[best.Index],
            best?.Values[^1].Values[0],
            bestBegun,
            cutShort
        );
    }

    private static CoordinatorState Restore(IReadOnlyList<SweepEvent> events) =>
        events.Aggregate(new CoordinatorState(), (now, one) => one.Apply(now));

    /// <summary>Returns the values of each trial at all its checkpoints. If a trial was restarted, only values after the restart count.</summary>
    private static List<List<StepValues>> ReadCurves(IReadOnlyList<SweepEvent> events)
    {
        List<List<StepValues>> curves = [];
        foreach (var one in events.Where(one => one.Trial is not null))
        {
            while (curves.Count <= one.Trial)
            {
                curves.Add([]);
            }

            if (one.Restarts is not null)
            {
                curves[one.Trial!.Value].Clear();
            }

            curves[one.Trial!.Value].AddRange(one.Values ?? []);
        }

        return curves;
    }

    /// <summary>A simulated sweep in which recorded trials replace those that the search proposes.</summary>
    /// <param name="curves">Values of each recorded trial at all its checkpoints.</param>
    /// <param name="keepsOrder">
    /// True if the trials start in their recorded order. Otherwise, each trial that the search proposes is replaced by the closest recorded one.
    /// </param>
    private sealed class Simulation(
        CoordinatorState recorded,
        List<List<StepValues>> curves,
        SweepSpec spec,
        bool keepsOrder
    )
    {
        private readonly SearchSpace _space = SweepSpace.Create(spec);
        private readonly List<TrialRecord> _unused = [.. recorded.Trials];

        /// <summary>For each simulated trial, the index of the recorded trial whose results it uses.</summary>
        private readonly List<int> _origins = [];

        private int _cutShort;

        public WhatIf Run()
        {
            var now = 0L; // the simulated time, measured in steps
            var reportTimes = new Dictionary<int, long>();
            var state = UseRecorded(SweepPlan.Next(SweepPlan.Create(spec, default)));
            while (!state.Phase.HasEnded())
            {
                foreach (var trial in state.Live())
                {
                    reportTimes.TryAdd(trial.Index, now + StepsToReport(trial));
                }

                // The next report comes from the trial that reaches its next checkpoint first.
                var next = state.Live().MinBy(trial => (reportTimes[trial.Index], trial.Index))!;
                reportTimes.Remove(next.Index, out now);
                state = SweepPlan.ApplyReports(state, new Dictionary<int, TrialReport> { [next.Index] = Report(next) });
                state = UseRecorded(SweepPlan.Next(state));
            }

            return Create(state, _origins, TrialRanking.FindBest(recorded)?.Index, _cutShort);
        }

        /// <summary>Gives each new trial the parameters of a recorded one.</summary>
        private CoordinatorState UseRecorded(CoordinatorState state)
        {
            List<TrialRecord> replaced = [];
            foreach (var drawn in state.Trials.Skip(_origins.Count))
            {
                var origin = keepsOrder ? _unused[0] : _unused.MinBy(one => (Distance(drawn, one), one.Index))!;
                _unused.Remove(origin);
                _origins.Add(origin.Index);
                replaced.Add(drawn with { Parameters = origin.Parameters, Resolved = null });
            }

            return replaced.Count == 0 ? state : state with { Trials = TrialList.From(state.Trials).With(replaced) };
        }

        /// <summary>Returns the recorded values of the trial's next checkpoint. Null if there is none, or if the trial stops now.</summary>
        private StepValues? NextValues(TrialRecord trial) =>
            trial.Stop ? null : curves[_origins[trial.Index]].Find(value => value.Step > trial.Step);

        private int StepsToReport(TrialRecord trial) => (NextValues(trial)?.Step ?? trial.Step) - trial.Step;

        private TrialReport Report(TrialRecord trial)
        {
            var values = NextValues(trial);
            var step = values?.Step ?? trial.Step;
            var phase = PhaseAt(trial, step);
            if (phase == TrialPhase.Stopped && !trial.Stop)
            {
                _cutShort++;
            }

            CheckpointEntry[] proposals = values is null ? [] : [CreateCheckpoint(values)];
            return new TrialReport(trial.Run, phase, "", 1, step, [], [], proposals, 0);
        }

        private TrialPhase PhaseAt(TrialRecord trial, int step)
        {
            if (trial.Stop)
            {
                return TrialPhase.Stopped;
            }

            var origin = _origins[trial.Index];
            if (curves[origin].Exists(value => value.Step > step))
            {
                return TrialPhase.Running;
            }

            if (recorded.Trials[origin].Phase == TrialPhase.Failed)
            {
                return TrialPhase.Failed;
            }

            return step >= SweepPlan.GetLastStep(spec, trial) ? TrialPhase.Succeeded : TrialPhase.Stopped;
        }

        private CheckpointEntry CreateCheckpoint(StepValues values)
        {
            var metrics = TrialScores
                .MetricsOf(spec)
                .Zip(values.Values)
                .ToDictionary(pair => pair.First.Name, pair => pair.Second);
            return new CheckpointEntry($"{values.Step}", "", "", values.Step, 1, metrics, "", "", default);
        }

        /// <summary>
        /// Returns the distance between the settings of two trials. A numeric parameter adds at most
        /// 1. A different category adds 1, and so does a parameter that only one of the trials has.
        /// </summary>
        private double Distance(TrialRecord a, TrialRecord b)
        {
            if (
                _space.Locate(a.Parameters.Fields) is not { } here
                || _space.Locate(b.Parameters.Fields) is not { } there
            )
            {
                return double.PositiveInfinity;
            }

            return Enumerable
                .Range(0, _space.Dimensions.Count)
                .Sum(j =>
                    (double.IsNaN(here.Coordinates[j]), double.IsNaN(there.Coordinates[j])) switch
                    {
                        (true, true) => 0,
                        (false, false) when _space.Dimensions[j].Categories == 0 => Math.Pow(
                            here.Coordinates[j] - there.Coordinates[j],
                            2
                        ),
                        (false, false) => here.Coordinates[j] == there.Coordinates[j] ? 0 : 1,
                        _ => 1,
                    }
                );
        }
    }
}
