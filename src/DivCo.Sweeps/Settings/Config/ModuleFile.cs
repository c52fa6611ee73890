using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>A PyTorch module that computes a metric, or the features for one. Only a child process may open its file.</summary>
/// <param name="Name">The name that the user knows, such as <c>metrics.py:Edges</c> or <c>inception.safetensors</c>.</param>
/// <param name="Path">A bundle with the user's code, or the weights of one of our networks. Null for one of <see cref="UploadFields.BuiltInMetrics"/>.</param>
public sealed record ModuleFile(string Name, string? Path)
{
    /// <summary>Returns the module that a value of one of the <see cref="UploadFields"/> names.</summary>
    /// <param name="locate">Returns the path of a value's file.</param>
    public static ModuleFile Parse(string value, Func<string, string> locate)
    {
        var name = System.IO.Path.GetFileName(UploadName.Split(value).Name);
        return new(name, UploadFields.BuiltInMetrics.Contains(value) ? null : locate(value));
    }

    [Setting(
        "metrics.NAME",
        "Your own metric, such as metrics.py:Edges: a Python file, relative to the sweep file, and a class in it; or divco.metrics:PSNR or divco.metrics:SSIM. Checkpoints report it as NAME.",
        Type = typeof(string)
    )]
    internal static Dictionary<string, ModuleFile> ParseMetrics(TrialSpec trial, Func<string, string> locate) =>
        trial.Metrics.ToDictionary(metric => metric.Key, metric => Parse(metric.Value, locate));
}
