namespace DivCo.Formats;

/// <summary>The names that other tools have for divco's metrics.</summary>
public static class MetricAliases
{
    private static readonly Dictionary<string, string> _ours = new()
    {
        ["fid"] = MetricNames.Frechet,
        ["fid_score"] = MetricNames.Frechet,
        ["frechet_inception_distance"] = MetricNames.Frechet,
        ["kid"] = MetricNames.Kernel,
        ["lpips"] = MetricNames.Perceptual,
        ["l1"] = MetricNames.TargetError,
        ["loss"] = MetricNames.LossG,
        ["g_loss"] = MetricNames.LossG,
        ["d_loss"] = MetricNames.LossD,
    };

    /// <summary>Returns our name for a metric that has another name in other tools, such as FID. Null if the name is unknown.</summary>
    public static string? Find(string name) => _ours.GetValueOrDefault(name.ToLowerInvariant());
}
