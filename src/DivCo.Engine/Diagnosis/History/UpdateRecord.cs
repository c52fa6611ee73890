namespace DivCo.Engine.Diagnosis;

/// <summary>The numbers of one update. A GPU keeps them until the training reads them.</summary>
/// <param name="Step">The update's step, counted from 1: the first step leads to the state after 1 step.</param>
/// <param name="Update">The update's name. Its whole loss is the metric with this name after <c>loss_</c>.</param>
/// <param name="Losses">The whole loss and its terms, by metric name.</param>
/// <param name="Norms">The L2 norm of each network's gradient, before clipping.</param>
/// <param name="Rates">The learning rate of each network.</param>
/// <param name="LossScale">The factor of a loop's GradScaler. Null without one.</param>
public sealed record UpdateRecord(
    int Step,
    string Update,
    UpdateOutcome Outcome,
    IReadOnlyDictionary<string, double> Losses,
    IReadOnlyDictionary<string, double> Norms,
    IReadOnlyDictionary<string, double> Rates,
    double? LossScale = null
);
