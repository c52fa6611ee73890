using DivCo.Api.V1;

namespace DivCo.Sweeps.Settings;

/// <summary>The kinds of networks that a built-in GAN has, and the updates that train them.</summary>
public enum GanScheme
{
    /// <summary>One generator and one discriminator, which are updated in turns.</summary>
    Alternating,

    /// <summary>A generator, an encoder and two discriminators, in a single update.</summary>
    BicycleGan,

    /// <summary>A generator and a discriminator, in a single update.</summary>
    Pix2Pix,

    /// <summary>DRIT's encoders, generator and discriminators, for both directions.</summary>
    Drit,
}

/// <summary>A pair of task and architecture that can be trained without Python. A pair that isn't in <see cref="All"/> is refused.</summary>
/// <param name="Architecture">The value of <c>model.architecture</c>. Null if the task has no choice.</param>
/// <param name="Script">The name of the generator's twin in PyTorch, which an export contains.</param>
public sealed record BuiltInGan(TaskFacts Task, string? Architecture, GanScheme Scheme, string Script)
{
    /// <summary>The first row of a task is its default.</summary>
    public static IReadOnlyList<BuiltInGan> All { get; } =
    [
        new(TaskFacts.Classes, "dcgan", GanScheme.Alternating, Script: "class_conditional"),
        new(TaskFacts.Classes, "projection", GanScheme.Alternating, Script: "class_conditional"),
        new(TaskFacts.Pairs, "bicycle_gan", GanScheme.BicycleGan, Script: "paired"),
        new(TaskFacts.Pairs, "pix2pix", GanScheme.Pix2Pix, Script: "paired"),
        new(TaskFacts.Pairs, "modulated_unet", GanScheme.Alternating, Script: "modulated_unet"),
        new(TaskFacts.Domains, Architecture: null, GanScheme.Drit, Script: "unpaired"),
    ];

    /// <summary>Returns the row that a config trains.</summary>
    /// <exception cref="TrainingConfigException">It has none.</exception>
    public static BuiltInGan Of(TrainingConfig config)
    {
        var architecture = config.Model.Architecture;
        if (ListFor(config.Task).Find(HasArchitecture) is { } found)
        {
            return found;
        }

        var (path, text) = Refuse(config.Task, $"{architecture}");
        throw new TrainingConfigException($"trial.{path}: {text}.");

        bool HasArchitecture(BuiltInGan row) =>
            row.Architecture is null || Choice.Parse<NetworkArchitecture>(row.Architecture) == architecture;
    }

    /// <summary>Returns the error of a complete trial that has no row. Null if it has one.</summary>
    public static (string Path, string Text)? FindError(TrialSpec trial) =>
        Find(trial) is null ? Refuse(trial.Task, trial.Model.Architecture) : null;

    /// <summary>
    /// Returns the row for the defaults and rules of a trial that may be incomplete or wrong. Without a row of its own, that's its task's default, so
    /// that a wrong pair causes only one error. Null if the task isn't built in.
    /// </summary>
    public static BuiltInGan? FindNearest(TrialSpec trial) => Find(trial) ?? FindDefault(trial);

    /// <summary>Returns the default of a trial's task. Own networks are trained in turns. Null if the task isn't built in.</summary>
    public static BuiltInGan? FindDefault(TrialSpec trial) =>
        ListFor(trial.Task).Find(row => row.Scheme == GanScheme.Alternating && OwnNetworkFields.AreSet(trial))
        ?? FindDefault(trial.Task);

    /// <summary>Null if the task isn't built in.</summary>
    public static BuiltInGan? FindDefault(string task) => All.FirstOrDefault(row => row.Task.Name == task);

    private static BuiltInGan? Find(TrialSpec trial) =>
        ListFor(trial.Task).Find(row => row.Architecture is null || row.Architecture == trial.Model?.Architecture);

    private static List<BuiltInGan> ListFor(string task) => [.. All.Where(row => row.Task.Name == task)];

    private static (string Path, string Text) Refuse(string task, string architecture)
    {
        if (FindDefault(task) is null)
        {
            var tasks = string.Join(", ", All.Select(row => row.Task.Name).Distinct());
            return ("task", $"unknown task \"{task}\"; use one of {tasks}");
        }

        var fitting = string.Join(", ", ListFor(task).Select(row => row.Architecture));
        return ("model.architecture", $"{architecture} does not belong to task: {task}; use one of {fitting}");
    }
}

/// <summary>The defaults and limits that all architectures of a task share.</summary>
/// <param name="Tau">The default of <c>tau</c>, unless the trial's encoder has its own.</param>
/// <param name="Sides">The least height and width of an image, and the number that divides both.</param>
public sealed record TaskFacts(string Name, int LatentDim, double Tau, (int Least, int Multiple) Sides)
{
    public static readonly TaskFacts Classes = new(TaskKinds.ClassConditional, LatentDim: 100, Tau: 1, Sides: (8, 1));

    // The patch discriminators need 24 pixels.
    public static readonly TaskFacts Pairs = new(TaskKinds.Paired, LatentDim: 8, Tau: 0.03, Sides: (24, 1));

    // DRIT reduces images to a quarter of their height and width, and needs 4 x 4 pixels there.
    public static readonly TaskFacts Domains = new(TaskKinds.Unpaired, LatentDim: 8, Tau: 0.03, Sides: (16, 4));
}
