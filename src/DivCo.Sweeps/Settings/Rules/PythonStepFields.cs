using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>The fields that a trial with its own step uses. All other fields belong to DivCo's step.</summary>
public static class PythonStepFields
{
    public const string Path = "module";

    /// <summary>The most characters in the name of a function, a network, a curve or a metric.</summary>
    public const int MaxNameLength = 128;

    /// <summary>The fix for a loop that was given a folder, or settings for one.</summary>
    public const string DataAdvice =
        "give your loop a DataLoader, for example of torchvision.datasets.ImageFolder; see docs/datasets.md";

    internal const string StartAdvice =
        "to start from trained weights, call load_state_dict in main, as docs/reuse.md shows";

    internal const string ClipAdvice = "call clip_grad_norm_ in your train_step";

    internal const string AccumulationAdvice = "with all but the last backward() inside divco.no_sync()";

    /// <summary>The groups in which the user chooses the names.</summary>
    private static readonly string[] _namedGroups = [OptimizerFields.Named, ArgumentValue.Group, LossSettings.Group];

    private static readonly string[] _groups = ["checkpoint", EpochFields.LoaderGroup, ArgumentValue.Group];

    private static readonly string[] _fields =
    [
        Path,
        "batch_size",
        "cudnn_workspace_mib",
        "dataset.name",
        EpochFields.Path,
        "exact",
        "precision",
        "report_every",
        "seed",
        "shards.data",
        "steps",
        "task",
        "threads",
    ];

    /// <summary>Returns true if a field of a spec names a step, such as <c>parameters.module.values[0]</c>.</summary>
    public static bool IsStepField(string field) =>
        field == $"trial.{Path}" || field.StartsWith($"parameters.{Path}.", StringComparison.Ordinal);

    /// <summary>Returns every step that a spec names, as a fixed or a searched value, with the path of its field.</summary>
    public static IEnumerable<(string Field, string Value)> ListSteps(SweepSpec spec) =>
        UploadFields.ValuesIn(spec).Where(one => IsStepField(one.Field));

    /// <summary>Returns true for a name of a function, a network, a curve or a metric.</summary>
    public static bool IsName(string name) =>
        !string.IsNullOrWhiteSpace(name) && name.Length <= MaxNameLength && !name.Any(char.IsControl);

    /// <summary>Returns true if a path, or its start, is a field that a trial with its own step can have.</summary>
    public static bool HasMeaning(string path) =>
        _fields.Contains(path.Split('.')[0]) || (ParameterPath.Find(path) is not null && IsShared(path));

    /// <summary>Returns the error for a searched name that both the loop and divco have.</summary>
    public static Violation DescribeAmbiguity(string name) =>
        new(
            $"parameters.{name}",
            $"is both an argument of the loop and a setting of divco; to search the argument, write {ArgumentValue.Group}.{name}. "
                + $"To search the setting, also give {ArgumentValue.Group}.{name} a value"
        );

    /// <summary>Returns true if a field means the same with and without an own step.</summary>
    internal static bool IsShared(string path) => _fields.Contains(path) || _groups.Contains(path.Split('.')[0]);

    /// <summary>Returns the error for a field that a trial's own step replaces.</summary>
    internal static string DescribeUnused(string path)
    {
        var fix = path.Split('.') switch
        {
            ["start_from" or "origin" or Inheritance.Path] => StartAdvice,
            ["dataset", _] or ["model", "image_size" or "channels" or "input_channels"] => DataAdvice,
            ["evaluation" or "metrics", ..] =>
                "compute the metrics in the function validate of your loop, for example with torchmetrics, and return them",
            [.., "max_grad_norm"] => ClipAdvice,
            [.., "ema_decay"] => "keep an average in your loop, such as torch.optim.swa_utils.AveragedModel",
            _ => $"to set or search a value of your own code, give main an argument, such as {path.Split('.')[^1]}",
        };
        return $"belongs to the built-in tasks, but your own loop trains as it's written. Remove it; {fix}";
    }

    /// <summary>Returns a further sentence for a missing goal, if only the built-in tasks compute a metric of its name. Otherwise empty.</summary>
    public static string AdviseBuiltInGoal(string goal) =>
        goal is MetricNames.ImageDistance or MetricNames.RealismGap or MetricNames.FitGap or MetricNames.Frechet
            ? $". Only the built-in tasks compute {goal}; let validate return a metric of your own, such as torchmetrics' FID"
            : "";

    /// <summary>Checks the names in the groups that have any.</summary>
    internal static IEnumerable<Violation> CheckNames(SweepSpec spec)
    {
        var named = ParameterPath
            .In(spec)
            .Where(path => ParameterPath.NameIn(path) is not null)
            .ToLookup(path => path.Split('.')[0], ParameterPath.NameIn);
        foreach (var group in _namedGroups.Where(group => named[group].Distinct().Count() > ParameterPath.MaxNames))
        {
            yield return new($"trial.{group}", $"has more than {ParameterPath.MaxNames} entries; remove some");
        }

        foreach (var group in _namedGroups)
        {
            foreach (var name in named[group].OfType<string>().Distinct().Where(name => !IsName(name)))
            {
                yield return new(
                    $"trial.{group}",
                    $"'{Violation.Shorten(name)}' is not a valid name; use 1 to {MaxNameLength} characters, without control characters"
                );
            }
        }
    }
}
