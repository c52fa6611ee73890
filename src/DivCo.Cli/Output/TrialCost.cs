namespace DivCo.Cli.Output;

/// <summary>Time of one training step on one device, with an explanation of where that number comes from.</summary>
internal sealed record TrialCost(double StepSeconds, string Explanation);
