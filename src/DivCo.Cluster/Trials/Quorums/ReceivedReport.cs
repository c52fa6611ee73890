namespace DivCo.Cluster.Trials;

internal sealed record ReceivedReport(QuorumReport Report, DateTimeOffset At);
