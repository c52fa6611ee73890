using DivCo.Training.Children;
using DivCo.Training.Diagnosis;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The pure functions that say what a user's step does in each step: its updates, their learning rates, and its audits.</summary>
/// <remarks>Rates and decays go by the names of networks. For tensors that were new in a later stage, the name is followed by its step: G@3000.</remarks>
internal sealed class PythonStepSchedule(
    PythonStepDefinition definition,
    PythonStepSettings settings,
    Timeline timeline
)
{
    private readonly int[] _starts = [.. timeline.Starts.Values.Append(0).Distinct().Order()];

    /// <summary>The settings of each network.</summary>
    public IReadOnlyDictionary<string, OptimizerConfig> Optimizers { get; } =
        definition
            .ListNetworks()
            .ToDictionary(network => network, network => timeline.Place(network, settings.GetOptimizer(network)));

    /// <summary>Returns the timeline of a trial with so many steps.</summary>
    public Timeline Describe(int steps) =>
        timeline with
        {
            Steps = steps,
            Schedules = Optimizers.ToDictionary(network => network.Key, network => network.Value.Schedule),
        };

    /// <summary>Returns the positions of the updates that run in a step.</summary>
    public IEnumerable<int> ListDue(int step) =>
        Enumerable.Range(0, definition.Updates.Count).Where(index => definition.Updates[index].IsDue(step));

    /// <summary>Returns the learning rate of each network of an update.</summary>
    public Dictionary<string, double> ListRates(UpdateDefinition update, int step) =>
        (
            from network in update.Networks
            from start in _starts
            select KeyValuePair.Create(Name(network, start), Optimizers[network].StartAt(start).GetRate(step))
        ).ToDictionary();

    /// <summary>Returns the share of its average that each network keeps at the end of a step.</summary>
    public Dictionary<string, double> ListDecays(int step) =>
        (
            from network in Optimizers
            let first = definition.FindStart(network.Key)
            where network.Value.EmaDecay > 0 && step >= first
            from start in _starts
            let decay = OptimizerConfig.LimitDecay(network.Value.EmaDecay, step - Math.Max(first, start) + 1)
            select KeyValuePair.Create(Name(network.Key, start), decay)
        ).ToDictionary();

    /// <summary>Returns true if an audit comes before a step: 0, 1, 2, 4, 8 and so on steps after the start of any update.</summary>
    /// <remarks>Much code only runs when an epoch ends or begins, so the two steps around the first such moment have one too.</remarks>
    public bool IsAudited(int step, int? stepsPerEpoch) =>
        step == stepsPerEpoch - 1
        || step == stepsPerEpoch
        || definition.Updates.Any(update => step == update.Start || int.IsPow2(step - update.Start));

    /// <summary>Returns true if the shards of an iteration compare their weights once the trial has trained so many steps itself.</summary>
    /// <remarks>They also do before each checkpoint.</remarks>
    public static bool IsCompared(int trainedSteps) => int.IsPow2(trainedSteps);

    /// <summary>Returns true if the rehearsal of a step computes just what the step does, so that an audit can keep it.</summary>
    public bool IsRehearsedWhole(int step, int shards) =>
        shards == 1 && definition.Updates.All(update => update.Start > step || update.IsDue(step));

    /// <summary>Returns the rehearsal that finds the step's terms: all updates, each as in its first step.</summary>
    public IReadOnlyList<RehearsedUpdate> PlanProbe() =>
        [.. definition.Updates.Select(update => Rehearse(update, update.Start))];

    /// <summary>Returns the rehearsal for an audit or a proof: all updates that have started, even if they aren't due.</summary>
    /// <param name="step">Number of completed steps.</param>
    /// <param name="isLast">True to rehearse the step before, because the user's tables and schedulers may end with the trial.</param>
    /// <remarks>An iteration only takes the rows of that step. It may have saved its final model under that number, and would overwrite it.</remarks>
    public Rehearsal PlanRehearsal(int step, bool isLast)
    {
        var rehearsed = isLast ? step - 1 : step;
        var number = definition.IsIteration ? step : rehearsed;
        var started = definition.Updates.Where(update => update.Start <= rehearsed);
        return new(
            rehearsed,
            [.. started.Select(update => Rehearse(update, number))],
            isLast ? null : ListDecays(step)
        );
    }

    private static string Name(string network, int start) => start == 0 ? network : $"{network}@{start}";

    private RehearsedUpdate Rehearse(UpdateDefinition update, int step) =>
        new(update.Name, step, ListRates(update, step));
}

/// <summary>A step on the first shard alone, which the child undoes afterwards.</summary>
/// <param name="Step">The step whose rows it gets.</param>
/// <param name="Decays">Null to leave out the schedulers and the averages.</param>
internal sealed record Rehearsal(int Step, IReadOnlyList<RehearsedUpdate> Updates, Dictionary<string, double>? Decays);
