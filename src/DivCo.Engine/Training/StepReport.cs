namespace DivCo.Engine.Training;

/// <summary>
/// The metrics of one completed step by name (<c>loss_d</c>, <c>loss_g</c>, <c>grad_norm/generator</c>, <c>max/loss_g</c>, <c>samples_per_s</c>).
/// </summary>
/// <param name="Step">Number of completed steps, including this one.</param>
/// <param name="Metrics">
/// Values by metric name. Losses cover the whole batch of this step. They are the same on every worker, and for any number of workers.
/// </param>
public sealed record StepReport(int Step, IReadOnlyDictionary<string, double> Metrics)
{
    /// <summary>
    /// The metrics of the step's checkpoint, if the step has ended with a loop's validation. Otherwise null. They travel with the losses, so whoever
    /// reads a later step knows that this one is complete.
    /// </summary>
    public IReadOnlyDictionary<string, double>? Validated { get; init; }
}
