using System.Collections.Frozen;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// The operators that need other code on GPUs. Most of them add numbers in a varying order there, so libtorch refuses them in deterministic mode.
/// <c>replacements.py</c> has deterministic replacements for some.
/// </summary>
internal static class GpuOperators
{
    /// <summary>Suffix for the names of the replacement functions.</summary>
    public const string Suffix = "_on_gpu";

    private static readonly FrozenSet<string> _written = FrozenSet.Create(
        "adaptive_avg_pool2d",
        "adaptive_max_pool2d",
        "cumsum",
        "gru",
        "lstm",
        "pad",
        "reflection_pad1d",
        "reflection_pad2d",
        "replication_pad2d",
        "upsample_bicubic2d",
        "upsample_bilinear2d",
        "upsample_linear1d"
    );

    private static readonly FrozenSet<string> _refused = FrozenSet.Create(
        "_upsample_bicubic2d_aa",
        "_upsample_bilinear2d_aa",
        "adaptive_avg_pool1d",
        "adaptive_avg_pool3d",
        "adaptive_max_pool1d",
        "adaptive_max_pool3d",
        "avg_pool3d",
        "cumprod",
        "grid_sampler",
        "max_pool3d",
        "reflection_pad3d",
        "replication_pad1d",
        "replication_pad3d",
        "scatter_reduce",
        "upsample_trilinear3d"
    );

    /// <summary>
    /// Returns true if an operator needs one type for its floating-point tensors, and autocast doesn't convert them. In bf16, types differ more often
    /// on GPUs than on CPUs: softmax, exp and pow return float32 there.
    /// </summary>
    public static bool NeedsOneType(string name) =>
        name.TrimEnd('_') is "index_add" or "index_copy" or "index_put" or "lerp" or "linalg_cross" or "scatter";

    /// <summary>Returns true if the operator has a replacement.</summary>
    public static bool Replaces(string name) => _written.Contains(name);

    /// <summary>Returns true if libtorch refuses the operator on GPUs and there is no replacement for it.</summary>
    /// <param name="name">Name of the operator. The names of in-place operators end with an underscore, such as <c>add_</c>.</param>
    public static bool Refuses(string name) =>
        _refused.Contains(name.TrimEnd('_')) || (name.EndsWith('_') && _written.Contains(name[..^1]));
}
