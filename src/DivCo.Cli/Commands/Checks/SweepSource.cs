using System.CommandLine;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>
/// The sweep that a command line describes: a sweep file, a folder of images, fields in braces or a trial, with the changes of <c>--set</c>.
/// </summary>
/// <param name="Proposal">The settings for a folder. Null for other sources.</param>
internal sealed record SweepSource(
    ParseResult CommandLine,
    ResumeChoice Resume,
    SweepDraft Given,
    ImageProposal? Proposal
)
{
    /// <summary>The sweep that the call will probably continue, and whose settings it keeps. Null for a new one.</summary>
    public RecordedSweep? Continued { get; init; }

    /// <summary>The trial whose settings a new sweep inherits. Null if there is none.</summary>
    private SourceSettings? Start { get; init; }

    /// <summary>Returns true if a command line names images, whose settings depend on this machine's GPUs.</summary>
    public static bool NamesImages(ParseResult arguments) => Directory.Exists(arguments.GetValue(Arguments.Source)!);

    /// <summary>Returns true if a command line names images, or if its sweep may start from a step that has to be recomputed.</summary>
    public static bool MayCompute(ParseResult arguments)
    {
        var source = arguments.GetValue(Arguments.Source)!;
        if (
            NamesImages(arguments)
            || StartingTrial.IsAddress(source)
            || ListChanges(arguments).Append(source).Any(HasStart)
        )
        {
            return true;
        }

        try
        {
            // A pipe has no length, and can be read only once.
            return new FileInfo(source) is { Exists: true, Length: > 0 and <= SweepLimits.MaxBytes }
                && HasStart(File.ReadAllText(source));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            return false; // the command reports this
        }

        static bool HasStart(string text) => text.Contains("start_from", StringComparison.Ordinal);
    }

    /// <summary>Prepares this process for the half of the sweep that a command line names.</summary>
    public static void PrepareProcess(ParseResult arguments) => TrainingHalf.Of(GuessWay(arguments)).PrepareProcess();

    /// <summary>Returns the fields that a command line changes, each as FIELD=VALUE.</summary>
    public static IEnumerable<string> ListChanges(ParseResult arguments)
    {
        var changes = arguments.GetValue(Arguments.Set) ?? [];
        return arguments.GetValue(Arguments.Confirm) ? [.. changes, "confirm=true"] : changes;
    }

    /// <param name="prepare">Called with the sweep's half before any slow work.</param>
    /// <exception cref="CommandException">The source doesn't exist or can't be read, or a value of <c>--set</c> isn't YAML.</exception>
    public static async Task<SweepSource> OpenAsync(
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel,
        Action<TrainingHalf>? prepare = null
    )
    {
        var source = await ReadAsync(arguments, terminal, cancel, prepare);
        source = source with { Start = await StartingTrial.FindAsync(source.Given, arguments, cancel) };
        var packed = await CodePacker.PackAsync(source.Given, source.Resolve(), cancel);
        return source with { Given = packed };
    }

    /// <summary>Like <see cref="OpenAsync"/>, but doesn't pack the sweep's code, and so runs none of it.</summary>
    /// <inheritdoc cref="OpenAsync" path="/param|/exception"/>
    private static async Task<SweepSource> ReadAsync(
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel,
        Action<TrainingHalf>? prepare = null
    )
    {
        var resume = ResumeChoice.Read(arguments);
        var source = arguments.GetValue(Arguments.Source)!;
        var changes = FieldChanges.Parse(ListChanges(arguments));
        var namesImages = NamesImages(arguments);
        var given = (namesImages ? SweepDraft.Empty : await ReadDraftAsync(source, arguments, cancel)).Change(changes);
        if (namesImages && given.Way.RefuseFolder(source) is { } refusal)
        {
            throw new CommandException(ExitCode.Usage, refusal);
        }

        prepare?.Invoke(TrainingHalf.Of(given.Way));
        if (!namesImages)
        {
            return new(arguments, resume, given, Proposal: null);
        }

        var folder = Path.TrimEndingDirectorySeparator(Path.GetFullPath(source));
        var choice = arguments.GetValue(Arguments.Devices) ?? arguments.GetValue(Arguments.OneDevice);
        var devices = await LocalMachine.ResolveDevicesAsync(
            choice ?? DeviceChoice.All,
            terminal,
            cancel,
            TrialRuntime.Libtorch
        );
        var options = new ProposalOptions(ReadChange("task"), ImagePatterns.Create(ReadChange));
        var proposal = await ImageProposal.CreateAsync(folder, devices.Gpus.Count > 0, options, cancel);
        var images = SweepDraft
            .Empty.Change(FieldChanges.Create("name", ImageProposal.ChooseName(folder)))
            .Change(FieldChanges.Create("dataset.name", KnownDataset.ImageFolder))
            .Change(FieldChanges.Create(DatasetFields.Path, folder));
        return new(arguments, resume, images.Change(changes), proposal);

        string? ReadChange(string field) =>
            changes.At(["spec", "trial", .. ParameterPath.Split(field)]) is YamlTree.Scalar value && !value.IsNull()
                ? value.Text
                : null;
    }

    /// <summary>Combines and checks the settings. Also reports image folders that this machine doesn't have, unless a cluster trains the sweep.</summary>
    public SweepFile Resolve()
    {
        var draft = Proposal is null ? Given : Given.Suggest(Proposal.Write(Proposal.Folder));
        var values = ChooseOpenValues(draft);
        var file = SpecInput.RequireFolders(draft.Fill(values).Resolve(), CommandLine);
        var chosen = values.Select(field => KeyValuePair.Create(field.Key, SettingChange.Show(field.Value)));
        file = file with { Suggestions = file.Suggestions.UnionBy(chosen, field => field.Key).ToDictionary() };
        file = file with { Rules = Continued?.Call.GetRules() ?? file.Rules };
        file = OwnNetworkCheck.Resolve(file, SpecInput.IsForCluster(CommandLine));
        return file.Errors.Count > 0 ? file : file with { Refusals = SweepSpecRules.Refusals(file.Resolved) };
    }

    /// <summary>Returns a copy that keeps the settings of a stored sweep.</summary>
    /// <param name="old">Null for a new sweep.</param>
    public SweepSource Continuing(RecordedSweep? old)
    {
        var isFirst = old is { Sweep.Spec.Trial.Dataset.HasSplitVersion: false };
        var version = isFirst ? SplitFields.FirstVersion : SplitFields.LatestVersion;
        return this with { Continued = old, Proposal = Proposal?.WithSplit(version) };
    }

    /// <summary>Returns the spec of a new sweep, and prints the settings that divco chose.</summary>
    /// <param name="file">The result of <see cref="Resolve"/>, without errors.</param>
    /// <param name="trainsHere">True if this machine trains the sweep, so that its speed can decide the number of steps.</param>
    public async Task<ResolvedSpec> BeginAsync(
        SweepFile file,
        bool trainsHere,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var validates = file.Validates;

        // GPUs differ too much in speed for an estimate.
        if (trainsHere && Proposal is { HasGpus: true } && file.Suggestions.ContainsKey("steps"))
        {
            var results = CommandLine.GetValue(Arguments.Results);
            file = ResolveAgain(await Proposal.MeasureAsync(file.Resolved, results, terminal, cancel));
        }

        // The server prints the inherited ones.
        var inherited = Inheritance.ListNames(file.Spec.Trial).Append(Inheritance.Path);
        var chosen = file
            .Suggestions.ExceptBy(inherited, field => field.Key)
            .Select(field => $"{field.Key}={field.Value}")
            .ToList();
        if (CheckpointSteps.DependOnStep(file.Spec))
        {
            var every = CheckpointSteps.Choose(file.Spec, validates);
            file = file.WithSpec(CheckpointSteps.Fill(file.Spec, every));
            chosen.AddRange(validates ? [] : [$"{CheckpointSteps.Path}={every}"]);
        }

        if (chosen.Count > 0)
        {
            terminal.WriteDetail($"chosen by divco, unless you set them: {string.Join(", ", chosen)}");
        }

        return file.Resolved;
    }

    /// <summary>Returns the call's spec for continuing an earlier sweep. It keeps what divco has measured for that sweep, or <c>divco extend</c> has changed.</summary>
    /// <param name="file">The result of <see cref="Resolve"/>, without errors.</param>
    public ResolvedSpec Continue(SweepFile file, RecordedSweep old)
    {
        var earlier = old.Sweep.Spec;
        var spec = file.Spec.Clone();
        if (
            Proposal is not null
            && file.Suggestions.ContainsKey("steps")
            && old.Call.LeavesOpen("trial.steps")
            && earlier.Trial.Steps > 0
        )
        {
            spec = ResolveAgain(Proposal with { Size = Proposal.Size.WithSteps(earlier.Trial.Steps) }).Spec.Clone();
        }

        if (CallObserver.HashSettings(file) == old.Call.Settings)
        {
            spec.Limits = earlier.Limits;
        }

        if (earlier.Resources is { HasPriority: true } resources && spec.Resources is not { HasPriority: true })
        {
            spec.Resources ??= new();
            spec.Resources.Priority = resources.Priority;
        }

        var keepsPeriod =
            old.Call.LeavesOpen($"trial.{CheckpointSteps.Path}") && spec.Trial?.Evaluation is not { HasEvery: true };
        var every = keepsPeriod ? earlier.Trial.Checkpoint?.Every : CheckpointSteps.Choose(spec, file.Validates);
        return ResolvedSpec.Of(CheckpointSteps.Fill(spec, every));
    }

    private static async Task<SweepDraft> ReadDraftAsync(
        string source,
        ParseResult arguments,
        CancellationToken cancel
    ) =>
        source switch
        {
            ['{', ..] when !File.Exists(source) => SweepDraft.Empty.Change(FieldChanges.ParseMapping(source)),
            _ when StartingTrial.IsAddress(source) => await StartingTrial.ReadDraftAsync(source, arguments, cancel),
            _ => SweepTrust.ReadFile(source, arguments),
        };

    /// <param name="draft">The user's settings with the suggestions.</param>
    private IReadOnlyDictionary<string, object> ChooseOpenValues(SweepDraft draft)
    {
        if (draft.IsStored)
        {
            return new Dictionary<string, object>();
        }

        var given = Given.Resolve().Spec;
        return Continued is { } old
            ? OpenFields.ChooseForStored(
                given,
                old.Sweep.Spec,
                path => old.Call.Given?.Contains($"trial.{path}") == true,
                Check
            )
            : OpenFields.ChooseForNew(given, Start, Check);

        IEnumerable<string> Check(IReadOnlyDictionary<string, object> values) =>
            draft.Fill(values).Resolve().Errors.Select(error => error.Field);
    }

    /// <summary>Returns the way of the sweep that a command line names, or the built-in one if that's unclear. It reads no pipe, because that only works once.</summary>
    private static TrainingWay GuessWay(ParseResult arguments)
    {
        var source = arguments.GetValue(Arguments.Source)!;
        try
        {
            var isFile = File.Exists(source) && new FileInfo(source).Length > 0;
            var draft = isFile ? SweepFile.ReadDraft(source) : SweepDraft.Empty;
            return draft.Change(FieldChanges.Parse(ListChanges(arguments))).Way;
        }
        catch (CommandException)
        {
            return TrainingWay.BuiltIn; // the command reports this
        }
    }

    private SweepFile ResolveAgain(ImageProposal proposal) => (this with { Proposal = proposal }).Resolve();
}
