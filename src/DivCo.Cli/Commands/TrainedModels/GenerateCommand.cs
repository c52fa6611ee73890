using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco generate</c>: generates images from a checkpoint, and writes them as files and as one combined picture.
/// </summary>
internal static class GenerateCommand
{
    private const int MaxNamed = GenerationRequest.MaxNamed;

    public static readonly Option<string[]> Condition = new("--condition")
    {
        Description = "Name or number of a condition, or all; can be repeated (default: a few representative ones)",
        HelpName = "condition",
        AllowMultipleArgumentsPerToken = true,
    };

    public static readonly Option<string[]> Input = new("--input")
    {
        Description =
            "Image, or folder with its subfolders to translate; can be repeated. Only for the tasks paired and unpaired",
        HelpName = "path",
        AllowMultipleArgumentsPerToken = true,
    };

    public static readonly Option<string> From = Arguments.Either(
        "--from",
        "Domain of the --input images if the model has two domains",
        "A",
        "B"
    );
    public static readonly Option<string?> Size = new Option<string?>("--size")
    {
        Description =
            "input: translate each input at its own size; model: crop or scale it to the model's size (default: model if the training scaled its images)",
    }.AcceptOnlyFromAmong("input", "model");
    public static readonly Option<int> Count = Arguments.Count(
        "--count",
        "Images per condition (default: 16; with --input, 1)",
        GenerationRequest.MaxCount
    );
    public static readonly Option<string> Latent = Arguments.Either(
        "--latent",
        "random: independent latent codes; walk: a path between latent codes, also as an animated picture",
        "random",
        "walk"
    );
    public static readonly Option<string?> Latents = new("--latents")
    {
        Description =
            "Latent codes to use for every condition: a safetensors file with one float32 tensor, [images, latent_dim]",
        HelpName = "file",
    };
    public static readonly Option<string?> Style = new("--style")
    {
        Description = "Image whose look the results get. Only for models with an encoder",
        HelpName = "image",
    };
    public static readonly Option<double?> Truncation = Arguments.Number(
        "--truncation",
        "Factor from 0 to 1 for the latent codes; a lower one gives more typical and less diverse images (default: 1)",
        "factor",
        0.0,
        1.0
    );
    public static readonly Option<ulong?> Seed = Arguments.Seed(
        "Seed of the latent codes (default: the trial's own, as in its sample pictures)"
    );
    public static readonly Option<string> Part = Arguments.Either(
        "--split",
        "Part of the dataset for conditions that are images",
        "test",
        "train"
    );

    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        (Option Option, Option[] Others)[] exclusive =
        [
            (Input, [Part]),
            (Latents, [Count, Latent, Seed]),
            (Style, [Count, Latent, Seed, Latents]),
        ];
        string[] errors =
        [
            .. from rule in exclusive
            from other in rule.Others
            where arguments.IsGiven(rule.Option) && arguments.IsGiven(other)
            select $"{other.Name}: cannot be combined with {rule.Option.Name}; remove one of them",
            .. FindWithoutInput(arguments, From, Size, Arguments.InputHalf),
        ];
        return errors.Length > 0
            ? throw new CommandException(ExitCode.Usage, errors)
            : Inference.RunAsync(
                arguments,
                terminal,
                generator => Generate(generator, arguments, terminal),
                adviceForLoops: "to generate with it, call its networks in Python: trial.load() returns them with their trained weights",
                cancel
            );
    }

    /// <summary>Returns true if inputs get the model's size. By default, the model sees things at the scale of its training.</summary>
    private static bool ScalesInputs(ParseResult arguments, TrainingConfig config) =>
        arguments.GetValue(Size) is { } size ? size == "model" : !config.Dataset.HasPatches;

    private static IEnumerable<string> FindWithoutInput(ParseResult arguments, params Option[] options) =>
        from option in options
        where arguments.IsGiven(option) && !arguments.IsGiven(Input)
        select $"{option.Name}: only works with --input";

    private static void Generate(TrainedGenerator generator, ParseResult arguments, Terminal terminal)
    {
        CheckInputOptions(arguments, generator.Config);
        var generation = new ImageGeneration(generator, ReadRequest(arguments, generator.Config));
        var written = generation.Write(() => OfflineCheckpoint.CreateOutputFolder(arguments, "generated"));
        ReportLeftOut(written, terminal);
        var (folder, grid, animation, images, scaled, leftOut) = written;
        var omitted = leftOut.Count > 0 ? $"; left out: {leftOut.Count} of the files and folders" : "";
        terminal.WriteResult(
            new
            {
                checkpoint = generator.Folder,
                step = generator.Manifest.Step,
                folder,
                grid,
                animation,
                images,
                scaled,
                leftOut,
            },
            $"{CountText.Format(images, "image")} in {folder}{omitted}; overview: {grid}{(animation is null ? "" : $"; animated: {animation}")}"
        );
    }

    private static GenerationRequest ReadRequest(ParseResult arguments, TrainingConfig config) =>
        new()
        {
            Conditions = arguments.GetValue(Condition) ?? [],
            Split = arguments.GetValue(Part) == "train" ? Split.Train : Split.Test,
            Inputs = arguments.GetValue(Input) ?? [],
            InputHalf = arguments.GetValue(Arguments.InputHalf),
            IsFromB = arguments.GetValue(From) == "B",
            ScalesInputs = ScalesInputs(arguments, config),
            Count = arguments.GetValue(Count),
            IsWalk = arguments.GetValue(Latent) == "walk",
            LatentsFile = arguments.GetValue(Latents),
            StyleFile = arguments.GetValue(Style),
            Truncation = (float)(arguments.GetValue(Truncation) ?? 1),
            Seed = arguments.GetValue(Seed),
        };

    private static void CheckInputOptions(ParseResult arguments, TrainingConfig config)
    {
        if (arguments.IsGiven(Input) && arguments.IsGiven(Condition))
        {
            throw new CommandException(
                ExitCode.Usage,
                "--condition: cannot be combined with --input; remove one of them"
            );
        }

        if (arguments.IsGiven(From) && config.Task == "paired")
        {
            throw new CommandException(
                ExitCode.Usage,
                "--from: task paired translates only in the direction that it was trained in; remove the option, or train with inputs and targets swapped"
            );
        }

        if (arguments.IsGiven(Input) && config.Task == "class_conditional")
        {
            throw new CommandException(
                ExitCode.Usage,
                "--input: task class_conditional generates images from a class, not from an image; choose classes with --condition"
            );
        }
    }

    /// <exception cref="CommandException">No input is usable.</exception>
    private static void ReportLeftOut(GeneratedFiles written, Terminal terminal)
    {
        var reasons = written.LeftOut;
        reasons.Take(MaxNamed).ToList().ForEach(reason => terminal.WriteNotice($"left out: {reason}"));
        if (reasons.Count > MaxNamed)
        {
            terminal.WriteNotice($"left out: {reasons.Count - MaxNamed} more");
        }

        if (!written.HasUsableConditions)
        {
            throw new CommandException(ExitCode.Failed, "--input: none of the files is usable");
        }
    }
}
