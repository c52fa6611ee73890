using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco generate</c>: generates images from a checkpoint, and writes them as files and as one combined picture.
/// </summary>
internal static class GenerateCommand
{
    private const int MaxCount = 1_000_000;
    private const int UsualCount = 16;
    private const int MaxNamed = 5;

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
        MaxCount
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
                inference => Generate(inference, arguments, terminal),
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

    private static void Generate(Inference inference, ParseResult arguments, Terminal terminal)
    {
        // 1. Load the model, and choose the conditions and the latents.
        var checkpoint = inference.Checkpoint;
        var config = inference.Checkpoint.Config;
        CheckInputOptions(arguments, config);
        var scales = ScalesInputs(arguments, config);
        var inputs = arguments.GetValue(Input) is { Length: > 0 } paths
            ? FindInputs(paths, arguments, checkpoint, inference.Runner, terminal)
            : null;
        var dataset = inputs is null
            ? Data(checkpoint, arguments.GetValue(Part)!)
            : InputImages.CreatePlaceholder(config);
        using var model = checkpoint.CreateModel(dataset, inference.Device);
        var generator = new ImageGenerator(model, arguments.GetValue(Seed) ?? config.Seed);
        var direction = arguments.GetValue(From) == "B" ? generator.Conditions - 1 : 0;
        var conditions = inputs?.Images.Select(image => new ImageCondition(direction, image.Name, image)).ToList()
            ?? ConditionNames.Resolve(arguments.GetValue(Condition) ?? [], generator);
        var (count, latents) = ChooseLatents(arguments, generator, config, conditions);
        var truncation = (float)(arguments.GetValue(Truncation) ?? 1);

        // 2. Check that the largest image fits into memory.
        var size = generator.ImageSize;
        var others = inputs?.Images.Where(image => image.Size is { } own && own != (size.Width, size.Height)).ToList()
            ?? [];
        var runner =
            !scales && others.MaxBy(image => generator.CountPixels(image.Size!.Value)) is { Size: { } largest } input
                ? inference.FitIntoMemory(
                    Math.Max(generator.CountPixels(largest), size.Pixels),
                    $"{input.Path}, with {largest.Width} x {largest.Height} pixels,",
                    "scale it down, cut it into parts, or use --size model"
                )
                : inference.FitIntoMemory(
                    (long)config.Model.CountRowsPerCall(generator.Rows) * size.Pixels,
                    "a batch of images"
                );
        if (others.Count > 0 && scales)
        {
            terminal.WriteNotice(DescribeScaling(others.Count, size, config));
        }

        // 3. Write the files.
        var folder = OfflineCheckpoint.CreateOutputFolder(arguments, "generated");
        var writer = new ImageWriter(generator, config, conditions, count, (condition, index) =>
            Array.ConvertAll(latents(condition, index), value => value * truncation)
        )
        {
            IsWalk = arguments.GetValue(Latent) == "walk" && count > 1,
            ScalesInputs = scales,
        };
        using var interrupted = runner.Abort.Register(() => terminal.WriteNotice($"the images so far are in {folder}"));
        var unusable = writer.Write(folder, runner);

        // 4. Report what was written and what was left out.
        List<string> leftOut = [.. unusable, .. inputs?.LeftOut ?? []];
        ReportLeftOut(leftOut, usable: conditions.Count - unusable.Count, terminal);
        var images = (long)(conditions.Count - unusable.Count) * count;
        var grid = Path.Combine(folder, $"{ResultNames.Grid}.png");
        var animation = writer.IsWalk ? Path.Combine(folder, ResultNames.Animation) : null;
        var omitted = leftOut.Count > 0 ? $"; left out: {leftOut.Count} of the files and folders" : "";
        terminal.WriteResult(
            new
            {
                checkpoint = checkpoint.Folder,
                step = checkpoint.Manifest.Step,
                folder,
                grid,
                animation,
                images,
                scaled = scales ? others.Count : 0,
                leftOut,
            },
            $"{CountText.Format(images, "image")} in {folder}{omitted}; overview: {grid}{(animation is null ? "" : $"; animated: {animation}")}"
        );
    }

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
    private static void ReportLeftOut(List<string> reasons, int usable, Terminal terminal)
    {
        reasons.Take(MaxNamed).ToList().ForEach(reason => terminal.WriteNotice($"left out: {reason}"));
        if (reasons.Count > MaxNamed)
        {
            terminal.WriteNotice($"left out: {reasons.Count - MaxNamed} more");
        }

        if (usable == 0)
        {
            throw new CommandException(ExitCode.Failed, "--input: none of the files is usable");
        }
    }

    /// <summary>Returns the classes of a checkpoint. Null if the trial has none.</summary>
    private static LabelledImages? CreateLabels(OfflineCheckpoint checkpoint) =>
        checkpoint.Manifest.ClassNames is { } names
            ? LabelledImages.WithoutImages(names, checkpoint.Config.Model.Channels, checkpoint.Config.Model.ImageSize)
            : null;

    private static InputImages FindInputs(
        string[] paths,
        ParseResult arguments,
        OfflineCheckpoint checkpoint,
        BatchRunner runner,
        Terminal terminal
    )
    {
        int? half = arguments.GetValue(Arguments.InputHalf) switch
        {
            ImagePatterns.Left => 0,
            ImagePatterns.Right => 1,
            _ => null,
        };
        var inputs = InputImages.Find(paths, runner, half);
        if (half is null && checkpoint.Config.Dataset.InputHalf is { } trained)
        {
            terminal.WriteNotice(
                $"translating each file as a whole; if it holds a pair, as the training's files did, add {Arguments.InputHalf.Name} {trained}"
            );
        }

        return inputs.Images.Count > 0
            ? inputs
            : throw new CommandException(
                ExitCode.Usage,
                [
                    $"--input: found no PNG, JPEG or WebP files in {string.Join(", ", paths)}; convert other formats to one of these",
                    .. inputs.LeftOut.Take(MaxNamed),
                ]
            );
    }

    private static string DescribeScaling(int inputs, ImageSize trained, TrainingConfig config)
    {
        var change = config.Dataset switch
        {
            { HasPatches: true } => "cropping the middle of",
            { Crop: false } => "scaling",
            _ => "scaling the middle part of",
        };
        return $"{change} {CountText.Format(inputs, "image")} to {trained.Width} x {trained.Height}, as in training";
    }

    /// <summary>Returns the number of images for each condition, and their latents.</summary>
    private static (int Count, LatentSource Latents) ChooseLatents(
        ParseResult arguments,
        ImageGenerator generator,
        TrainingConfig config,
        List<ImageCondition> conditions
    )
    {
        var file = arguments.GetValue(Latents);
        var style = arguments.GetValue(Style);
        try
        {
            if (style is not null)
            {
                var encoded = conditions
                    .DistinctBy(condition => condition.Number)
                    .ToDictionary(
                        one => one.Number,
                        one => ImageWriter.ReadStyle(style, generator, config, one.Number)
                    );
                return (1, (condition, _) => encoded[condition]);
            }

            if (file is not null)
            {
                var given = ImageWriter.ReadLatents(file, generator.LatentDim, MaxCount);
                return (given.Length, (_, index) => given[index]);
            }
        }
        catch (InvalidDataException e)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{(style is null ? Latents : Style).Name} {style ?? file}: {e.Message}"
            );
        }

        var walks = arguments.GetValue(Latent) == "walk";
        var usual = generator.LatentDim == 0 || (conditions[0].Input is not null && !walks) ? 1 : UsualCount;
        var count = arguments.GetValue(Count) is > 0 and var asked ? asked : usual;
        if (count > 1 && generator.LatentDim == 0)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"--count {count}: the model has no latents, so all images of a condition would be equal; use 1"
            );
        }

        return walks
            ? (count, (condition, index) => generator.Interpolate(condition, (double)index / Math.Max(1, count - 1)))
            : (count, (condition, index) => generator.RandomLatents(condition, count: 1, index));
    }

    /// <summary>
    /// Returns the data set that defines the conditions. Reads the images only if the checkpoint contains no class names, because the conditions are
    /// images.
    /// </summary>
    private static Dataset Data(OfflineCheckpoint checkpoint, string split)
    {
        if (CreateLabels(checkpoint) is { } labels)
        {
            return labels;
        }

        try
        {
            return checkpoint.OpenDataset(split == "train" ? Split.Train : Split.Test);
        }
        catch (DatasetException e) when (e.IsWithoutTestImages)
        {
            throw new CommandException(
                ExitCode.Usage,
                "the data set has no validation images to translate; name images with --input, or use --split train"
            );
        }
    }
}

/// <summary>Conditions as users write them: the name of a class, a number, or <c>all</c>.</summary>
internal static class ConditionNames
{
    private const int MaxListed = 20;
    private const int MaxLetters = 50;

    /// <exception cref="CommandException">One of the given conditions doesn't exist. The message lists the existing conditions.</exception>
    public static List<ImageCondition> Resolve(IReadOnlyList<string> given, ImageGenerator generator)
    {
        var names = generator.ConditionNames;
        var numbers = given switch
        {
            [] => generator.PictureConditions,
            _ => given.SelectMany(name => Resolve(name, names, generator.Conditions)),
        };
        return [.. numbers.Distinct().Select(number => new ImageCondition(number, FileNameOf(number, names?[number])))];
    }

    /// <summary>Returns the conditions that a word means. If a class is named by a number, no number means a position.</summary>
    internal static IEnumerable<int> Resolve(string word, IReadOnlyList<string>? names, int count)
    {
        var name = ImageReader.Latest.Normalize(word);
        var known = names?.Select(ImageReader.Latest.Normalize).ToList() ?? [];
        var named = known.Contains(name)
            ? known.IndexOf(name)
            : known.FindIndex(one => one.Equals(name, StringComparison.OrdinalIgnoreCase));
        if (named >= 0 || name == "all")
        {
            return named >= 0 ? [named] : Enumerable.Range(0, count);
        }

        var hasPositions = !known.Exists(one => ClassName.ToNumber(one) is not null);
        if (hasPositions && int.TryParse(name, out var number) && number >= 0 && number < count)
        {
            return [number];
        }

        var positions = hasPositions ? $", a number from 0 to {count - 1}" : "";
        var listed =
            string.Concat(known.Take(MaxListed).Select(one => $", {one}")) + (known.Count > MaxListed ? ", ..." : "");
        throw new CommandException(
            ExitCode.Usage,
            $"--condition {name}: there is no such condition; use all{positions}{listed}{NearestKey.Suggest(name, known)}"
        );
    }

    /// <summary>Returns the start of the file names of a condition. It has only letters, digits and dashes, and is different for each condition.</summary>
    internal static string FileNameOf(int condition, string? name) =>
        name is null || IsNumber(name)
            ? name ?? $"{condition}"
            : $"{condition}-{string.Concat(name.Take(MaxLetters).Select(c => char.IsLetterOrDigit(c) ? c : '-'))}";

    private static bool IsNumber(string name) => name.Length is > 0 and <= MaxLetters && name.All(char.IsAsciiDigit);
}
