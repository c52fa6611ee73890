namespace DivCo.Cluster.Devices;

/// <summary>A trial that has fewer devices than it needs, as users see it in the queue.</summary>
/// <param name="Place">The place among the waiting trials, from 1. It's 0 if free devices wouldn't help the trial.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record WaitingTrial(DeviceRequest Request, int Place, string Reason, TimeSpan Waited);
