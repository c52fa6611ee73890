using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>
/// A checkpoint that is used without the cluster that made it. All its files were verified, including the one that describes the trial.
/// </summary>
internal sealed record OfflineCheckpoint(string Folder, CheckpointManifest Manifest, TrainingConfig Config)
{
    private const string TrialName = CheckpointFolder.TrialFile;
    private const int MaxTrialBytes = 1 << 20;

    /// <summary>Null unless <see cref="Config"/> has defaults in place of another version's settings.</summary>
    public string? VersionWarning { get; private init; }

    public TrainingHalf Half => TrainingHalf.Of(Config.Spec);

    private static string? DataRoot => Environment.GetEnvironmentVariable(KnownDataset.RootVariable);

    /// <summary>The folder of the checkpoint's sweep, if the user has named its trial. Otherwise null.</summary>
    private SweepFolder? Sweep { get; init; }

    /// <summary>The folder with a copy of the step's configs, if a server has sent the checkpoint. Otherwise null.</summary>
    private SweepFolder? DownloadedReads { get; init; }

    private Api.V1.TrialSpec? Trial { get; init; }

    private Action<string>? Warn { get; init; }

    private string Advice =>
        Config.Dataset.Path is null ? "" : "; to name the folder of the images that it was trained on, use --dataset";

    /// <summary>Opens the checkpoint that a command or <paramref name="name"/> names, and calls <paramref name="use"/>. Downloads or recomputes it first, if necessary.</summary>
    /// <param name="required">Null if the command takes the checkpoints of both ways.</param>
    public static async Task<ExitCode> UseAsync(
        ParseResult arguments,
        Terminal terminal,
        Action<OfflineCheckpoint> use,
        CancellationToken cancel,
        string? name = null,
        bool onlyWeights = false,
        RequiredWay? required = null
    )
    {
        var temporary = Path.Combine(Path.GetTempPath(), $"divco-{Guid.NewGuid():N}");
        try
        {
            var place = await GetFolderAsync(
                name ?? arguments.GetValue(Arguments.Checkpoint)!,
                temporary,
                arguments,
                terminal,
                required,
                cancel
            );
            var (folder, sweep, listed, reads) = place;
            return await Computation.RunAsync(
                () =>
                {
                    var checkpoint = Open(folder, sweep, onlyWeights);
                    required?.Check(TrainingWay.Of(checkpoint.Config.Spec));
                    if (listed is not null && checkpoint.Manifest.StateSha256 != listed.StateSha256)
                    {
                        throw new CommandException(
                            ExitCode.Failed,
                            $"{listed.Path} isn't the checkpoint that {listed.TrialId} wrote: expected the state {listed.StateSha256}, found {checkpoint.Manifest.StateSha256}; restore it, or choose another step"
                        );
                    }

                    if (AnyStep.WarnOfApproximation(checkpoint.Manifest) is { } warning)
                    {
                        terminal.WriteNotice(warning);
                    }

                    SweepTrust.AcceptState(folder, arguments);
                    use(checkpoint with { Sweep = sweep, DownloadedReads = reads, Warn = terminal.WriteNotice });
                    return ExitCode.Ok;
                },
                cancel
            );
        }
        finally
        {
            if (Directory.Exists(temporary))
            {
                Deletion.Delete(new WorkingFolder(temporary));
            }
        }
    }

    /// <summary>Refuses weights that aren't those which the trial has validated, unless the user has passed --inexact.</summary>
    /// <exception cref="CommandException">They wouldn't give the trial's metrics.</exception>
    public void RequireValidatedWeights(ParseResult arguments)
    {
        var mismatch = Half.FindMismatch(Folder, Manifest);
        if (mismatch is not null && !arguments.GetValue(Arguments.Inexact))
        {
            throw new CommandException(
                ExitCode.Usage,
                $"the trial {mismatch}. To get its weights anyway, pass inexact=True (--inexact)"
            );
        }
    }

    /// <summary>Creates the folder that --output-dir names, and returns its full path.</summary>
    /// <exception cref="CommandException">The folder exists and isn't empty.</exception>
    public static string CreateOutputFolder(ParseResult arguments, string fallback)
    {
        var folder = Path.GetFullPath(arguments.GetValue(Arguments.OutputDirectory) ?? fallback);
        return !Directory.Exists(folder) || !Directory.EnumerateFileSystemEntries(folder).Any()
            ? Directory.CreateDirectory(folder).FullName
            : throw new CommandException(
                ExitCode.Failed,
                $"{folder} exists and is not empty; choose another with --output-dir"
            );
    }

    /// <param name="path">Path of the checkpoint's folder.</param>
    /// <param name="sweep">The folder of its sweep. Null to look above the checkpoint.</param>
    /// <param name="onlyWeights">True to accept the settings of another version, because nothing is computed with them.</param>
    /// <exception cref="CommandException">The checkpoint can't be used. The message names the file, the problem and the solution.</exception>
    public static OfflineCheckpoint Open(string path, SweepFolder? sweep = null, bool onlyWeights = false)
    {
        var folder = Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));
        var file = Path.Combine(folder, TrialName);
        if (!Directory.Exists(folder))
        {
            throw new CommandException(ExitCode.Failed, $"there is no checkpoint folder {folder}");
        }

        if (!File.Exists(file))
        {
            throw new CommandException(
                ExitCode.Failed,
                $"{folder} is not a checkpoint: it has no {TrialName}; give a folder such as results/<sweep>/trials/0/checkpoints/step-000200-e1"
            );
        }

        try
        {
            if (new FileInfo(file).Length > MaxTrialBytes)
            {
                throw new InvalidDataException($"has more than {MaxTrialBytes} bytes");
            }

            // Don't rely on the trial's settings until Verify has checked this file against the manifest.
            var (trial, unknown) = TrialFile.ReadKnown(File.ReadAllText(FolderBounds.RequireRegular(file)));
            var checkpoints = new CheckpointFolder(Path.GetDirectoryName(folder)!);
            var hash = unknown is null ? TrialHash.Of(trial) : null;
            var manifest = checkpoints.Verify(folder, hash, anyName: true);
            unknown ??= manifest.IsOfOtherVersion ? "manifest.json beside it has unknown content" : null;
            if (unknown is not null && !onlyWeights)
            {
                throw new InvalidDataException(
                    $"is from another version of divco ({unknown}); use that version, or get the weights with divco export"
                );
            }

            // Another version may also lack settings of this one.
            if (
                onlyWeights
                && SweepDefaults.Resolve(new() { Trial = trial }, []) is var complete
                && !complete.Equals(trial)
            )
            {
                unknown ??= "it lacks some settings";
                trial = complete;
            }

            // An export takes the labels from the manifest, and another version may have allowed other ones.
            var violations = SweepSpecRules
                .CheckResolved(trial)
                .Where(one => !onlyWeights || !one.Field.EndsWith("label_map", StringComparison.Ordinal))
                .ToList();
            if (violations.Count > 0)
            {
                throw new CommandException(ExitCode.Failed, [.. violations.Select(one => $"{file} is invalid: {one}")]);
            }

            trial = SweepCall.Locate(sweep ?? SweepFolder.Containing(folder), trial);

            // A checkpoint has no code. See LocateCode.
            var config = TrainingConfig.Parse(trial);
            return new OfflineCheckpoint(folder, manifest, manifest.KeepPreparation(config))
            {
                Trial = trial,
                VersionWarning = unknown is null
                    ? null
                    : $"warning: the checkpoint is from another version of divco ({unknown}); the weights are exact, but the exported code and settings ignore what this version doesn't know, so they may not fit the model; that version exports it completely",
            };
        }
        catch (InvalidDataException e)
        {
            throw new CommandException(ExitCode.Failed, $"{file} {e.Message}");
        }
    }

    /// <summary>Returns this checkpoint with the path of its step's bundle, which checkpoints don't hold.</summary>
    /// <inheritdoc cref="SweepTrust.Require"/>
    public OfflineCheckpoint LocateCode(bool trustsCode)
    {
        var stored = DownloadedReads ?? Sweep ?? SweepFolder.Containing(Folder);
        return this with
        {
            Config = Half.LocateCode(Config, stored, () => SweepTrust.RequireStep(Trial!, stored, Folder, trustsCode)),
        };
    }

    /// <summary>Returns this checkpoint with the path at which its image folder is now.</summary>
    /// <param name="given">The folder that the user named. Null to look in the places that the checkpoint's sweep knows.</param>
    public OfflineCheckpoint LocateImages(string? given) =>
        this with
        {
            Config = LocateImages(Config, Sweep ?? SweepFolder.Containing(Folder), Manifest.DatasetSha256, given),
        };

    /// <summary>Returns a trial's settings with the path at which its image folder is now.</summary>
    /// <param name="sha256">Hash of the training images. Null if it isn't known.</param>
    /// <param name="given">The folder that the user named. Null to look in the places that the sweep knows.</param>
    public static TrainingConfig LocateImages(TrainingConfig config, SweepFolder sweep, string? sha256, string? given)
    {
        if (config.Dataset.Path is not { } recorded)
        {
            return given is null
                ? config
                : throw new CommandException(
                    ExitCode.Usage,
                    $"--dataset {given}: only for image folders, but the trial was trained on {config.Dataset.Name}; remove the option"
                );
        }

        var path = given is null
            ? new DatasetPlaces(sweep).Locate(DatasetRequest.For(config, Split.Train, DataRoot), sha256)
            : Path.GetFullPath(given);
        if (given is null && UploadName.Split(recorded) is (var origin, not null) && !ImageFolder.Exists(path!))
        {
            path = origin; // the upload is on the cluster, but this may be the machine that sent it
        }

        return config with
        {
            Dataset = config.Dataset with { Path = path },
        };
    }

    /// <summary>Returns the images that the trial was trained on, or those held back for testing. Warns if images were added or changed since.</summary>
    /// <exception cref="CommandException">The images are missing or damaged, or have other classes than those that the trial was trained on.</exception>
    public Dataset OpenDataset(Split split)
    {
        try
        {
            var training = BuiltInHalf.OpenImages(Manifest.KeepReader(Config), Split.Train);
            var place = Config.Dataset.Path ?? training.Name;
            if (
                training is LabelledImages { ClassNames: var classes }
                && Manifest.ClassNames?.SequenceEqual(classes) == false
            )
            {
                throw new CommandException(
                    ExitCode.Failed,
                    $"{Folder} was trained on other classes than {place} has: {Violation.Shorten(string.Join(", ", Manifest.ClassNames))}{Advice}"
                );
            }

            if (split == Split.Test && Manifest.DatasetSha256 is { } trainedOn && trainedOn != training.Sha256)
            {
                Warn?.Invoke(
                    $"warning: the training images in {place} aren't those that the trial was trained on, so metrics may differ from earlier ones{Advice}"
                );
            }

            return split == Split.Train ? training : BuiltInHalf.OpenImages(Manifest.KeepReader(Config), Split.Test);
        }
        catch (DatasetException e) when (!e.IsWithoutTestImages)
        {
            throw new CommandException(ExitCode.Failed, (e.Message.TrimEnd('.') + Advice).Split('\n'));
        }
    }

    /// <summary>
    /// Returns the folder of the checkpoint that the user named. If the checkpoint is on a cluster, downloads it to <paramref name="temporary"/>.
    /// </summary>
    private static async Task<Place> GetFolderAsync(
        string text,
        string temporary,
        ParseResult arguments,
        Terminal terminal,
        RequiredWay? required,
        CancellationToken cancel
    )
    {
        var name = text.Split('@') is [var before, _] ? before : text;
        var results = File.Exists(new SweepFolder(name).Summary) ? ResultsReader.FolderOf(name) : null;
        var address = CheckpointAddress.Parse(
            results is null ? text : Path.GetRelativePath(results, name).TrimEnd('/') + text[name.Length..]
        );

        // A sweep is often named like the folder of its images.
        if (Directory.Exists(text) && (address is null || File.Exists(Path.Combine(text, TrialName))))
        {
            return new(Path.GetFullPath(text), Sweep: null, Listed: null);
        }

        if (address is null)
        {
            throw new CommandException(
                ExitCode.NotFound,
                $"'{Violation.Shorten(text)}' is neither a folder nor a trial; expected the folder of a checkpoint or a sweep, <sweep> or <sweep>/<index>, optionally with @<step>, @best or @last"
            );
        }

        using var connection = results is null
            ? NearestServer.Connect(arguments, cancel, address.Sweep)
            : ClusterConnection.ToFolder(results, arguments.GetValue(Arguments.Server)!, cancel);

        // Refuse before a long download or recomputation.
        var sweep = await connection.GetSweepAsync(address.Sweep, cancellationToken: cancel);
        if (sweep.Spec is { } spec)
        {
            required?.Check(TrainingWay.Of(spec));
        }

        if (await AnyStep.FindUnsavedAsync(connection, address, arguments, terminal, cancel) is var (trial, step))
        {
            using (trial)
            {
                var recomputed = (await AnyStep.OpenAsync(trial, step)).Path;
                return new(recomputed, trial.Folder, Listed: null, await FetchReadsAsync(trial.Trial.Id, recomputed));
            }
        }

        var chosen = await BestCheckpoint.ChooseAsync(connection, address, terminal);
        var folder = connection.Folder is null
            ? (await new Transfer(connection, terminal, cancel).DownloadAsync(chosen, temporary)).Path
            : chosen.Path;
        return new(folder, SweepFolder.Containing(chosen.Path), chosen, await FetchReadsAsync(chosen.TrialId, folder));

        async Task<SweepFolder?> FetchReadsAsync(string trialId, string checkpoint) =>
            connection.Folder is null
                ? await new Transfer(connection, terminal, cancel).DownloadReadsAsync(
                    TrialId.Parse(trialId),
                    checkpoint,
                    temporary
                )
                : null;
    }

    /// <param name="Sweep">Null if the user has named the folder.</param>
    /// <param name="Listed">The checkpoint as its trial lists it. Null if the user has named the folder, or if it was recomputed.</param>
    private sealed record Place(
        string Folder,
        SweepFolder? Sweep,
        Api.V1.Checkpoint? Listed,
        SweepFolder? DownloadedReads = null
    );
}
