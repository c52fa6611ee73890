namespace DivCo.Submit.Spec;

/// <summary>The files of other tools that users take for sweep files. One error that names the tool helps more than one for each key.</summary>
internal static class OtherTools
{
    private static readonly (string Tool, string[] Keys)[] _signs =
    [
        ("W&B", ["program", "command", "run_cap"]),
        ("Hydra", ["hydra", "defaults"]),
        ("Determined", ["searcher", "hyperparameters"]),
        ("NNI", ["searchSpace", "searchSpaceFile", "trialCommand"]),
    ];

    /// <summary>Returns the error for another tool's file. Null if the file may be ours.</summary>
    public static string? FindError(YamlTree.Mapping root) =>
        FindTool(root) is { } tool
            ? $"is a file of {tool}, which divco can't read; docs/sweeps.md#from-wb-hydra-and-other-tools shows the same search for divco"
            : null;

    private static string? FindTool(YamlTree.Mapping root) =>
        root.Find("apiVersion") switch
        {
            YamlTree.Scalar version when version.Text.StartsWith("kubeflow.org/", StringComparison.Ordinal) => "Katib",
            not null => null,

            // A sweep that W&B starts from Python names no program.
            null when root.Find("metric").At("goal") is not null && root.Find("trial") is null => "W&B",
            null => _signs.FirstOrDefault(sign => sign.Keys.Any(key => root.Find(key) is not null)).Tool,
        };
}
