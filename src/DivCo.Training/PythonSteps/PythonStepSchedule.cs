using DivCo.Training.Config;

namespace DivCo.Training.PythonSteps;

/// <summary>The pure functions that say what a user's step does in each step: its updates, their learning rates, and its audits.</summary>
internal sealed class PythonStepSchedule(PythonStepDefinition definition, PythonStepSettings settings)
{
    /// <summary>The settings of each network. Its schedule counts from its first update.</summary>
    public IReadOnlyDictionary<string, OptimizerConfig> Optimizers { get; } =
        definition.ListNetworks().ToDictionary(network => network, settings.GetOptimizer);

    /// <summary>Returns the positions of the updates that run in a step.</summary>
    public IEnumerable<int> ListDue(int step) =>
        Enumerable.Range(0, definition.Updates.Count).Where(index => definition.Updates[index].IsDue(step));

    /// <summary>Returns the learning rate of each network of an update.</summary>
    public Dictionary<string, double> ListRates(UpdateDefinition update, int step) =>
        update.Networks.ToDictionary(
            network => network,
            network => Optimizers[network].GetRate(CountSteps(network, step))
        );

    /// <summary>Returns the share of its average that each network keeps at the end of a step.</summary>
    public Dictionary<string, double> ListDecays(int step) =>
        Optimizers
            .Where(network => network.Value.Average > 0 && CountSteps(network.Key, step) >= 0)
            .ToDictionary(
                network => network.Key,
                network => OptimizerConfig.LimitDecay(network.Value.Average, CountSteps(network.Key, step) + 1)
            );

    /// <summary>Returns true if an audit comes before a step: 0, 1, 2, 4, 8 and so on steps after the start of any update.</summary>
    public bool IsAudited(int step) =>
        definition.Updates.Any(update => step == update.Start || int.IsPow2(step - update.Start));

    /// <summary>Returns the rehearsal that finds the step's terms: all updates, each as in its first step.</summary>
    public IReadOnlyList<RehearsedUpdate> PlanProbe() =>
        [.. definition.Updates.Select(update => Rehearse(update, update.Start))];

    /// <summary>Returns the rehearsal for an audit or a proof: all updates that have started, even if they aren't due.</summary>
    /// <param name="step">Number of completed steps.</param>
    /// <param name="isLast">True to rehearse the step before, because the user's tables and schedulers may end with the trial.</param>
    public Rehearsal PlanRehearsal(int step, bool isLast)
    {
        var rehearsed = isLast ? step - 1 : step;
        var started = definition.Updates.Where(update => update.Start <= rehearsed);
        return new(
            rehearsed,
            [.. started.Select(update => Rehearse(update, rehearsed))],
            isLast ? null : ListDecays(step)
        );
    }

    private int CountSteps(string network, int step) => step - definition.FindStart(network);

    private RehearsedUpdate Rehearse(UpdateDefinition update, int step) =>
        new(update.Name, step, ListRates(update, step));
}

/// <summary>A step on the first shard alone, which the child undoes afterwards.</summary>
/// <param name="Step">The step whose rows it gets.</param>
/// <param name="Decays">Null to leave out the schedulers and the averages.</param>
internal sealed record Rehearsal(int Step, IReadOnlyList<RehearsedUpdate> Updates, Dictionary<string, double>? Decays);

internal sealed record RehearsedUpdate(string Name, int Step, Dictionary<string, double> Rates);
