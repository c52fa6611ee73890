using System.Diagnostics.Metrics;

namespace DivCo.Cluster;

/// <summary>The present value of one series of a gauge.</summary>
internal readonly record struct LiveValue(LiveGauge Gauge, Measurement<double> Measurement);
