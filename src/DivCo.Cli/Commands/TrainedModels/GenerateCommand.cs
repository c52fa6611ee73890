using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Export;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco generate</c>: generates images from a checkpoint, and writes them as PNG files and as one combined picture.
/// </summary>
internal static class GenerateCommand
{
    private const int MaxCount = 10_000;

    public static readonly Option<string[]> Condition = new("--condition")
    {
        Description = "Name or number of a condition; can be repeated (default: a few representative ones)",
        HelpName = "condition",
        AllowMultipleArgumentsPerToken = true,
    };

    public static readonly Option<string[]> Input = new("--input")
    {
        Description = "Image or folder of images to translate; can be repeated. Only for the tasks paired and unpaired",
        HelpName = "path",
        AllowMultipleArgumentsPerToken = true,
    };

    public static readonly Option<string> From = Arguments.Either(
        "--from",
        "Domain of the --input images if the model has two domains",
        "A",
        "B"
    );
    public static readonly Option<int> Count = Arguments.Count("--count", "Images per condition", MaxCount, 16);
    public static readonly Option<string> Latent = Arguments.Either(
        "--latent",
        "random: independent latent codes; walk: a path between latent codes, also as an animated picture",
        "random",
        "walk"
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
        if (arguments.GetValue(Input) is { Length: > 0 } && arguments.GetValue(Condition) is { Length: > 0 })
        {
            throw new CommandException(
                ExitCode.Usage,
                "--condition: cannot be combined with --input, whose images are the conditions; remove one of them"
            );
        }

        var dataset = arguments.GetValue(Arguments.Dataset);
        return OfflineCheckpoint.UseAsync(
            arguments,
            checkpoint => Generate(checkpoint.LocateImages(dataset), arguments, terminal, cancel),
            cancel
        );
    }

    private static void Generate(
        OfflineCheckpoint checkpoint,
        ParseResult arguments,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var (count, walks) = (arguments.GetValue(Count), arguments.GetValue(Latent) == "walk");
        var given = arguments.GetValue(Input) is { Length: > 0 } inputs ? Read(checkpoint, inputs) : null;
        using var model = checkpoint.CreateModel(given?.Dataset ?? Data(checkpoint, arguments.GetValue(Part)!));
        var seed = arguments.GetValue(Seed) ?? checkpoint.Config.Seed;
        var generator = given is null
            ? new ImageGenerator(model, seed)
            : new ImageGenerator(model, seed) { ConditionNames = given.NamesOfConditions };
        var conditions = given?.Conditions(arguments.GetValue(From) == "B")
            ?? ConditionNames.Resolve(arguments.GetValue(Condition) ?? [], generator);
        var folder = OfflineCheckpoint.CreateOutputFolder(arguments, "generated");
        var images = new List<object>();
        var rows = new List<float[]>();
        var codes = new List<float>();
        foreach (var condition in conditions)
        {
            cancel.ThrowIfCancellationRequested();
            var latents = walks ? generator.Interpolate(condition, count) : generator.RandomLatents(condition, count);
            var row = generator.Generate(condition, count, latents);
            rows.Add(row);
            var name = ConditionNames.FileNameOf(condition, generator);
            codes.AddRange(latents);
            for (var i = 0; i < count; i++)
            {
                var path = Path.Combine(folder, $"{name}-{i:D4}.png");
                File.WriteAllBytes(
                    path,
                    ImagePng.Encode(
                        row.AsSpan(i * row.Length / count, row.Length / count),
                        generator.Channels,
                        generator.ImageSize
                    )
                );
                images.Add(
                    new
                    {
                        path,
                        condition = ConditionNames.NameOf(condition, generator),
                        number = i,
                    }
                );
            }
        }

        // Save the latent codes, so that users can generate the same images with the exported network.
        if (codes.Count > 0)
        {
            using var file = File.Create(Path.Combine(folder, "latents.safetensors"));
            Safetensors.Write(
                file,
                [new TensorRecord("latents", [images.Count, generator.LatentDim], codes.ToArray())]
            );
        }

        var pictures = new GeneratedPictures(generator, conditions, rows);
        var grid = Path.Combine(folder, "grid.png");
        File.WriteAllBytes(grid, pictures.Grid(count));
        var animation = walks && count > 1 ? Path.Combine(folder, "walk.webp") : null;
        if (animation is not null)
        {
            File.WriteAllBytes(animation, pictures.Animation(count));
        }

        terminal.WriteResult(
            new
            {
                checkpoint = checkpoint.Folder,
                step = checkpoint.Manifest.Step,
                grid,
                animation,
                images,
            },
            $"{CountText.Format(images.Count, "image")} of {CountText.Format(conditions.Count, "condition")} in {folder}; all in one picture: {grid}{(animation is null ? "" : $"; animated: {animation}")}"
        );
    }

    private static InputImages Read(OfflineCheckpoint checkpoint, string[] inputs)
    {
        try
        {
            return InputImages.Read(checkpoint.Config, inputs);
        }
        catch (DatasetException e)
        {
            throw new CommandException(ExitCode.Usage, [.. e.Message.Split('\n').Select(line => $"--input: {line}")]);
        }
    }

    /// <summary>
    /// Returns the data set that defines the conditions. Reads the images only if the checkpoint contains no class names, because the conditions are
    /// images .
    /// </summary>
    private static Dataset Data(OfflineCheckpoint checkpoint, string split) =>
        checkpoint.Manifest.ClassNames is { } names
            ? LabelledImages.WithoutImages(names, checkpoint.Config.Model.Channels, checkpoint.Config.Model.ImageSize)
            : checkpoint.OpenDataset(
                checkpoint.Config.Task == "class_conditional" || split == "train" ? Split.Train : Split.Test
            );
}

/// <summary>
/// Generated images combined into pictures. Each condition has a row. If the condition is an image, the row begins with it. A picture has a maximum
/// size; further rows and columns are left out.
/// </summary>
/// <param name="rows">Images of each condition, [count, C, H, W].</param>
internal sealed class GeneratedPictures(
    ImageGenerator generator,
    IReadOnlyList<int> conditions,
    IReadOnlyList<float[]> rows
)
{
    private const int MaxRows = 100;
    private const int MaxColumns = 64;

    private readonly int _shown = Math.Min(rows.Count, MaxRows);
    private readonly int _length = generator.Channels * generator.ImageSize * generator.ImageSize;
    private readonly IReadOnlyList<float[]?> _inputs = [.. conditions.Take(MaxRows).Select(generator.ConditionImage)];

    /// <summary>Returns one picture with all images. Each column belongs to one latent code.</summary>
    public byte[] Grid(int count)
    {
        var columns = Math.Min(count, MaxColumns);
        return SampleGrid.EncodePng(
            Images(0, columns),
            _shown,
            columns + First,
            generator.Channels,
            generator.ImageSize,
            Names
        );
    }

    /// <summary>Returns an animated picture with a single column of images. Each frame shows the next latent code.</summary>
    public byte[] Animation(int count) =>
        SampleGrid.EncodeAnimation(
            [.. Enumerable.Range(0, Math.Min(count, MaxColumns)).Select(frame => Images(frame, 1))],
            _shown,
            1 + First,
            generator.Channels,
            generator.ImageSize,
            Names
        );

    private int First => _inputs[0] is null ? 0 : 1;

    private IEnumerable<string>? Names =>
        generator.ConditionNames is { } names
            ? conditions.Take(_shown).Select(condition => SampleGrid.Label(names[condition], condition))
            : null;

    private float[] Images(int first, int columns) =>
        [
            .. Enumerable
                .Range(0, _shown)
                .SelectMany(row =>
                    (float[])[.. _inputs[row] ?? [], .. rows[row].AsSpan(first * _length, columns * _length)]
                ),
        ];
}

/// <summary>Conditions as users write them: the name of a class, or a number.</summary>
internal static class ConditionNames
{
    private const int MaxListed = 20;

    /// <exception cref="CommandException">One of the given conditions doesn't exist. The message lists the existing conditions.</exception>
    public static IReadOnlyList<int> Resolve(IReadOnlyList<string> given, ImageGenerator generator) =>
        given.Count == 0
            ? generator.PictureConditions
            : [.. given.Select(name => Resolve(name, generator.ConditionNames, generator.Conditions))];

    public static string NameOf(int condition, ImageGenerator generator) =>
        generator.ConditionNames?[condition] ?? $"{condition}";

    /// <summary>
    /// Returns a condition's name for use in file names. It contains only letters, digits and dashes, and is different for each condition.
    /// </summary>
    public static string FileNameOf(int condition, ImageGenerator generator) =>
        generator.ConditionNames is { } names
            ? $"{condition}-{string.Concat(names[condition].Select(c => char.IsAsciiLetterOrDigit(c) ? c : '-'))}"
            : $"{condition}";

    internal static int Resolve(string name, IReadOnlyList<string>? names, int count)
    {
        var named = names?.ToList().FindIndex(known => known.Equals(name, StringComparison.OrdinalIgnoreCase)) ?? -1;
        if (named >= 0)
        {
            return named;
        }

        if (int.TryParse(name, out var number) && number >= 0 && number < count)
        {
            return number;
        }

        var allowed = $"a number from 0 to {count - 1}";
        if (names is not null)
        {
            allowed += $", or {string.Join(", ", names.Take(MaxListed))}{(names.Count > MaxListed ? ", ..." : "")}";
        }

        throw new CommandException(ExitCode.Usage, $"--condition {name}: there is no such condition; use {allowed}");
    }
}
