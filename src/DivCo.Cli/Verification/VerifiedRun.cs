namespace DivCo.Cli.Verification;

/// <param name="Step">Last step, which is also the step of the checkpoint.</param>
/// <param name="WeightsSha256">SHA-256 of the checkpoint's weights file, computed by this process.</param>
/// <param name="StateSha256">SHA-256 of weights, moments and counters, as stored in the checkpoint.</param>
/// <param name="Seconds">Time from submitting the trial until its end. Starting the servers isn't included.</param>
internal sealed record VerifiedRun(PlannedRun Run, int Step, string WeightsSha256, string StateSha256, double Seconds);
