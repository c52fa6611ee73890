using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Pictures;

namespace DivCo.Workers;

/// <summary>The work of <c>divco generate</c>: writes a generator's images as files and as one combined picture.</summary>
public sealed class ImageGeneration(TrainedGenerator trained, GenerationRequest request)
{
    private const int UsualCount = 16;

    /// <param name="createFolder">Creates the output folder, and returns its path. Only a request that has passed all checks gets one.</param>
    /// <exception cref="UsageException">The request doesn't fit the model.</exception>
    public GeneratedFiles Write(Func<string> createFolder)
    {
        // 1. Load the model, and choose the conditions and the latents.
        var config = trained.Config;
        var scales = request.ScalesInputs;
        var inputs = request.Inputs.Count > 0 ? FindInputs() : null;
        var dataset = inputs is null ? OpenConditions() : InputImages.CreatePlaceholder(config);
        using var model = trained.CreateModel(dataset);
        var generator = new ImageGenerator(model, request.Seed ?? config.Seed);
        var direction = request.IsFromB ? generator.Conditions - 1 : 0;
        var conditions = inputs?.Images.Select(image => new ImageCondition(direction, image.Name, image)).ToList()
            ?? ConditionNames.Resolve(request.Conditions, generator);
        var (count, latents) = ChooseLatents(generator, conditions);

        // 2. Check that the largest image fits into memory.
        var size = generator.ImageSize;
        var others = inputs?.Images.Where(image => image.Size is { } own && own != (size.Width, size.Height)).ToList()
            ?? [];
        var runner =
            !scales && others.MaxBy(image => generator.CountPixels(image.Size!.Value)) is { Size: { } largest } input
                ? trained.FitIntoMemory(
                    Math.Max(generator.CountPixels(largest), size.Pixels),
                    $"{input.Path}, with {largest.Width} x {largest.Height} pixels,",
                    "scale it down, cut it into parts, or use --size model"
                )
                : trained.FitIntoMemory(
                    (long)config.Model.CountRowsPerCall(generator.Rows) * size.Pixels,
                    "a batch of images"
                );
        if (others.Count > 0 && scales)
        {
            trained.WriteNotice(DescribeScaling(others.Count, size, config));
        }

        // 3. Write the files.
        var folder = createFolder();
        var writer = new ImageWriter(generator, config, conditions, count, (condition, index) =>
            Array.ConvertAll(latents(condition, index), value => value * request.Truncation)
        )
        {
            IsWalk = request.IsWalk && count > 1,
            ScalesInputs = scales,
        };
        using var interrupted = runner.Abort.Register(() => trained.WriteNotice($"the images so far are in {folder}"));
        var unusable = writer.Write(folder, runner);

        var usable = conditions.Count - unusable.Count;
        return new(
            folder,
            Grid: Path.Combine(folder, $"{ResultNames.Grid}.png"),
            Animation: writer.IsWalk ? Path.Combine(folder, ResultNames.Animation) : null,
            Images: (long)usable * count,
            Scaled: scales ? others.Count : 0,
            LeftOut: [.. unusable, .. inputs?.LeftOut ?? []]
        )
        {
            HasUsableConditions = usable != 0,
        };
    }

    private static string DescribeScaling(int inputs, ImageSize size, TrainingConfig config)
    {
        var change = config.Dataset switch
        {
            { HasPatches: true } => "cropping the middle of",
            { Crop: false } => "scaling",
            _ => "scaling the middle part of",
        };
        return $"{change} {CountText.Format(inputs, "image")} to {size.Width} x {size.Height}, as in training";
    }

    /// <summary>Returns the classes of a checkpoint. Null if the trial has none.</summary>
    private LabelledImages? CreateLabels() =>
        trained.Manifest.ClassNames is { } names
            ? LabelledImages.WithoutImages(names, trained.Config.Model.Channels, trained.Config.Model.ImageSize)
            : null;

    private InputImages FindInputs()
    {
        int? half = request.InputHalf switch
        {
            ImagePatterns.Left => 0,
            ImagePatterns.Right => 1,
            _ => null,
        };
        var inputs = InputImages.Find(request.Inputs, trained.Runner, half);
        if (half is null && trained.Config.Dataset.InputHalf is { } side)
        {
            trained.WriteNotice(
                $"translating each file as a whole; if it holds a pair, as the training's files did, add --input-half {side}"
            );
        }

        return inputs.Images.Count > 0
            ? inputs
            : throw new UsageException([
                $"--input: found no PNG, JPEG or WebP files in {string.Join(", ", request.Inputs)}; convert other formats to one of these",
                .. inputs.LeftOut.Take(GenerationRequest.MaxNamed),
            ]);
    }

    /// <summary>Returns the number of images for each condition, and their latents.</summary>
    private (int Count, LatentSource Latents) ChooseLatents(ImageGenerator generator, List<ImageCondition> conditions)
    {
        var file = request.LatentsFile;
        var style = request.StyleFile;
        try
        {
            if (style is not null)
            {
                var encoded = conditions
                    .DistinctBy(condition => condition.Number)
                    .ToDictionary(
                        one => one.Number,
                        one => ImageWriter.ReadStyle(style, generator, trained.Config, one.Number)
                    );
                return (1, (condition, _) => encoded[condition]);
            }

            if (file is not null)
            {
                var given = ImageWriter.ReadLatents(file, generator.LatentDim, GenerationRequest.MaxCount);
                return (given.Length, (_, index) => given[index]);
            }
        }
        catch (InvalidDataException e)
        {
            throw new UsageException($"{(style is null ? "--latents" : "--style")} {style ?? file}: {e.Message}");
        }

        var usual = generator.LatentDim == 0 || (conditions[0].Input is not null && !request.IsWalk) ? 1 : UsualCount;
        var count = request.Count > 0 ? request.Count : usual;
        if (count > 1 && generator.LatentDim == 0)
        {
            throw new UsageException(
                $"--count {count}: the model has no latents, so all images of a condition would be equal; use 1"
            );
        }

        return request.IsWalk
            ? (count, (condition, index) => generator.Interpolate(condition, (double)index / Math.Max(1, count - 1)))
            : (count, (condition, index) => generator.RandomLatents(condition, count: 1, index));
    }

    /// <summary>
    /// Returns the data set that defines the conditions. Reads the images only if the checkpoint contains no class names, because the conditions are
    /// images.
    /// </summary>
    private Dataset OpenConditions()
    {
        if (CreateLabels() is { } labels)
        {
            return labels;
        }

        try
        {
            return trained.OpenDataset(request.Split);
        }
        catch (DatasetException e) when (e.IsWithoutTestImages)
        {
            throw new UsageException(
                "the data set has no validation images to translate; name images with --input, or use --split train"
            );
        }
    }
}
