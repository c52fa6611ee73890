using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>The first sweep for a folder of images. <c>divco init</c> writes it into a file, and <c>divco run FOLDER</c> trains it.</summary>
/// <param name="Folder">Full path of the images.</param>
/// <param name="HasGpus">True if the sizes are meant for GPUs.</param>
internal sealed record ImageProposal(
    string Folder,
    FolderSurvey Survey,
    TrainingSize Size,
    ImageChoices Choices,
    bool HasGpus
)
{
    private const double UsualHours = 1 / 6.0;
    private const int MeasuredSeconds = 20;

    /// <summary>Batch norm only sees the images of one shard.</summary>
    private const int LeastShardOfClasses = 8;

    /// <summary>A guess at the share of a further device's speed that a trial gains.</summary>
    private const double Efficiency = 0.7;

    /// <summary>The number of this machine's devices that share a step. Null if the shards must not depend on the machine.</summary>
    public int? Workers { get; private init; }

    /// <summary>The speed of all workers, as a multiple of that of one.</summary>
    public double Speedup => 1 + (Efficiency * ((Workers ?? 1) - 1));

    /// <summary>Decided by the estimated number of steps, so a measurement doesn't change it.</summary>
    public bool HasFewImages { get; init; }

    /// <summary>Returns the name of a sweep for these images.</summary>
    public static string ChooseName(string folder) => SweepId.NameFrom(Path.GetFileName(folder)) ?? "images";

    /// <summary>Looks at some of the images, and chooses the sizes. The time of a step is an estimate.</summary>
    /// <exception cref="CommandException">The images can't be used.</exception>
    public static async Task<ImageProposal> CreateAsync(
        string folder,
        bool hasGpus,
        ProposalOptions options,
        CancellationToken cancel
    )
    {
        try
        {
            var creating = Task.Run(() => Create(folder, hasGpus, options), cancel);
            return await creating.WaitAsync(cancel);
        }
        catch (DatasetException e)
        {
            throw new CommandException(ExitCode.Usage, e.Message);
        }
    }

    /// <summary>Returns a copy that uses as many of a machine's devices as its batch allows, and has more steps in the same time.</summary>
    public ImageProposal SpreadOver(int devices)
    {
        var hasClasses = DatasetKinds.TaskOf(Survey.Kind) == TaskKinds.ClassConditional;
        var most = hasClasses ? Math.Max(1, Size.Batch / LeastShardOfClasses) : Size.Batch;
        var workers = Enumerable.Range(1, Math.Min(devices, most)).Last(count => Size.Batch % count == 0);
        var spread = this with { Workers = workers };
        var size = Size with { StepSeconds = Size.StepSeconds / spread.Speedup };
        return spread with { Size = size, HasFewImages = TrainingRecipe.HasFewImages(size, Survey.Images) };
    }

    /// <summary>Returns a copy for a value of <c>dataset.split_version</c>. That decides whether the folder has its own validation images.</summary>
    public ImageProposal WithSplit(int version) =>
        this with
        {
            Survey = FolderSurvey.Create(Folder, Survey.Kind, Survey.Patterns, version),
        };

    /// <summary>Trains a sweep's first trial for some seconds, and returns a copy with the steps that fit into the time. If that fails, prints why.</summary>
    public async Task<ImageProposal> MeasureAsync(
        ResolvedSpec spec,
        string? results,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        terminal.WriteInfo(
            $"measuring the time of a step: {MeasuredSeconds} s of training and a checkpoint, which takes minutes for large networks on a CPU"
        );
        var seconds = await StepMeasurement.MeasureAsync(spec, MeasuredSeconds, results, terminal, cancel);
        return this with { Size = Size with { StepSeconds = (seconds / Speedup) ?? Size.StepSeconds } };
    }

    /// <summary>Returns the text of the sweep file.</summary>
    /// <param name="path">The value of <c>dataset.path</c>.</param>
    public string Write(string path) => FirstSweep.Write(ChooseName(Folder), path, this);

    private static ImageProposal Create(string folder, bool hasGpus, ProposalOptions options)
    {
        var hours = options.Hours ?? UsualHours;
        var task = TaskChoice.Choose(folder, options);
        var survey = FolderSurvey.Create(
            folder,
            DatasetKinds.NeededBy(task),
            options.Patterns,
            SplitFields.LatestVersion
        );
        var values = survey.MeasureValues(folder);
        var crop = options.Crop ?? (values.All(part => part.HasOneSize) ? "none" : "center");
        var aspect = crop == "random" ? 1 : values[^1].Aspect;
        var size = TrainingSize.Choose(task, survey.Images, values[^1].ShortestSide, aspect, hours, hasGpus);
        return new(folder, survey, size, ImageChoices.Propose(survey, values, crop, size.Image), hasGpus)
        {
            HasFewImages = TrainingRecipe.HasFewImages(size, survey.Images),
        };
    }
}
