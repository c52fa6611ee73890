using System.Runtime.InteropServices;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Pictures;

namespace DivCo.Tasks.Gan;

/// <summary>Returns the latent of an image, [latent dim].</summary>
/// <param name="condition">The <see cref="ImageCondition.Number"/>, which is the same for all inputs.</param>
/// <param name="index">Index of the image, among those of its condition.</param>
public delegate float[] LatentSource(int condition, int index);

/// <summary>
/// Writes generated images as files, with their latents and an overview picture. It only keeps the images of that picture, so its memory
/// doesn't grow with the number of images. It never replaces a file.
/// </summary>
/// <param name="count">Number of images for each condition.</param>
public sealed class ImageWriter(
    ImageGenerator generator,
    TrainingConfig config,
    IReadOnlyList<ImageCondition> conditions,
    int count,
    LatentSource latents
)
{
    private const string LatentTensor = "latents";
    private const int MaxLatentBytes = 1 << 30;

    private readonly int _length = generator.Colours * generator.ImageSize.Pixels;
    private readonly int _fitting = SampleGrid.CountFitting(generator.ImageSize);
    private readonly PixelFormat _inputs = InputImages.GetFormat(config, ofInputs: true);
    private readonly PixelFormat _results = InputImages.GetFormat(config, ofInputs: false);

    /// <summary>Number of columns of the picture that show the condition: 1 if it's an image, otherwise 0.</summary>
    private readonly int _first = generator.ConditionNames is null ? 1 : 0;

    /// <summary>True if the latents form a path. The picture then shows images along the whole path, and is also written as an animation.</summary>
    public bool IsWalk { get; init; }

    /// <summary>True to crop or squeeze inputs to the model's size. False to translate them at their own size.</summary>
    public bool ScalesInputs { get; init; }

    private int Rows => Math.Min(conditions.Count, _fitting);

    /// <summary>The picture shows one in this many images of a condition.</summary>
    private int Stride => IsWalk ? ((count - 1) / (_fitting - _first)) + 1 : 1;

    private int Columns => _first + Math.Min(((count - 1) / Stride) + 1, _fitting - _first);

    /// <summary>Reads latents from a file like the one that <see cref="Write"/> creates.</summary>
    /// <exception cref="InvalidDataException">The file has other content. The message says what is expected.</exception>
    public static float[][] ReadLatents(string path, int latentDim, int most)
    {
        using var file = File.OpenRead(path);
        var start = new byte[16];
        _ = RandomAccess.Read(file.SafeFileHandle, start, fileOffset: 0);
        if (FileSignature.Identify(start) is { } format)
        {
            throw new InvalidDataException(
                $"is {format}, not a safetensors file; load it in Python, and write it with safetensors.numpy.save_file or safetensors.torch.save_file"
            );
        }

        var tensors =
            file.Length <= MaxLatentBytes
                ? ForeignSafetensors.Read(file)
                : throw new InvalidDataException($"has {file.Length} bytes; at most {MaxLatentBytes} are allowed");
        var found = string.Join(", ", tensors.Take(3).Select(tensor => $"[{string.Join(", ", tensor.Shape)}]"));
        float[][] latents =
            tensors is [{ Shape: [> 0 and var rows, > 0 and var dim] } one] && dim == latentDim && rows <= most
                ? [.. MemoryMarshal.ToEnumerable(one.Values).Chunk(latentDim)]
                : throw new InvalidDataException($"expected one tensor [1 to {most}, {latentDim}], found {found}");
        return Array.FindIndex(latents, row => !row.All(float.IsFinite)) is >= 0 and var bad
            ? throw new InvalidDataException($"row {bad} has a NaN or an infinity; give only finite numbers")
            : latents;
    }

    /// <summary>Returns the latent that gives a condition's images the look of an image file.</summary>
    /// <exception cref="InvalidDataException">The file isn't a usable image, or the model has no encoder.</exception>
    public static float[] ReadStyle(string path, ImageGenerator generator, TrainingConfig config, int condition) =>
        generator.EncodeStyle(
            condition,
            InputImages.Read(
                new(path, "", null),
                InputImages.GetFormat(config, ofInputs: false),
                config,
                isScaled: true
            )
        )
        ?? throw new InvalidDataException(
            "the model has no encoder for styles; only architecture: bicycle_gan and reconstruction: cross_cycle have one"
        );

    /// <summary>Writes all files. If the runner is cancelled, the files so far are complete.</summary>
    /// <returns>The inputs that aren't usable images, each with the reason.</returns>
    public IReadOnlyList<string> Write(string folder, BatchRunner runner)
    {
        WriteLatents(Path.Combine(folder, $"{LatentTensor}.safetensors"), runner with { Threads = 1 });
        var cells = new float[Rows * Columns * _length];
        var batches = ((count - 1) / generator.Rows) + 1;
        var faults = runner
            .Run("generating images", (long)conditions.Count * batches, batch =>
                WriteBatch(folder, (int)(batch / batches), (int)(batch % batches) * generator.Rows, cells)
            )
            .OfType<string>()
            .Distinct()
            .ToList();
        var channels = generator.Colours;
        var size = generator.ImageSize;
        var labels = conditions
            .Take(Rows)
            .Select(condition =>
                SampleGrid.Label(
                    generator.ConditionNames?[condition.Number] ?? Path.GetFileName(condition.Name),
                    condition.Number
                )
            );
        ResultFile.Create(
            Path.Combine(folder, $"{ResultNames.Grid}.png"),
            SampleGrid.EncodePng(cells, Rows, Columns, channels, size, labels)
        );
        if (IsWalk)
        {
            var frames = Enumerable.Range(_first, Columns - _first).Select(column => Frame(cells, column));
            ResultFile.Create(
                Path.Combine(folder, ResultNames.Animation),
                SampleGrid.EncodeAnimation([.. frames], Rows, _first + 1, channels, size, labels)
            );
        }

        return faults;
    }

    /// <summary>Writes the latents in the order of the images. All inputs have the same latents, which are written once.</summary>
    private void WriteLatents(string path, BatchRunner runner)
    {
        if (generator.LatentDim == 0)
        {
            return;
        }

        // The tensor may be larger than an array, so it's written row by row.
        var rows = (long)count * (conditions[0].Input is null ? conditions.Count : 1);
        using var file = new FileStream(path, FileMode.CreateNew);
        file.Write(Safetensors.EncodeHeader([new(LatentTensor, [rows, generator.LatentDim])]));
        foreach (
            var latent in runner.Run("saving latents", rows, row =>
                latents(conditions[(int)(row / count)].Number, (int)(row % count))
            )
        )
        {
            file.Write(MemoryMarshal.AsBytes(latent.AsSpan()));
        }
    }

    /// <summary>Writes the images of one call of the generator, and copies those that the picture shows to <paramref name="cells"/>.</summary>
    /// <returns>The reason why the condition's input can't be used. Null if the images were written.</returns>
    private string? WriteBatch(string folder, int row, int first, float[] cells)
    {
        var (number, name, file) = conditions[row];
        Pixels? input;
        try
        {
            input = file is null ? null : InputImages.Read(file, _inputs, config, ScalesInputs);
        }
        catch (Exception e) when (e is InvalidDataException or IOException or UnauthorizedAccessException)
        {
            return $"{file!.Path} {e.Message}";
        }

        var indices = Enumerable.Range(first, Math.Min(generator.Rows, count - first)).ToList();
        var images = generator.Generate(
            number,
            indices.Count,
            [.. indices.SelectMany(index => latents(number, index))],
            input,
            first
        );
        var length = images.Length / indices.Count;
        var size = input?.Size ?? generator.ImageSize;
        foreach (var index in indices)
        {
            var image = new ArraySegment<float>(images, (index - first) * length, length);
            var digits = $"{index}".PadLeft(Math.Max(4, $"{count - 1}".Length), '0');
            var suffix = file is not null && count == 1 ? "" : $"-{digits}";
            var result = Pixels.FromValues(image, size, _results);
            ResultFile.Create(FolderBounds.Resolve(folder, $"{name}{suffix}.png"), ResultFile.EncodePng(result));
            if (index % Stride == 0)
            {
                Show(_first + (index / Stride), result.ToValues);
            }
        }

        if (first == 0 && _first > 0)
        {
            Show(column: 0, () => input?.ToValues() ?? generator.ConditionImage(number)!);
        }

        return null;

        void Show(int column, Func<float[]> read)
        {
            if (row < Rows && column < Columns)
            {
                var values = read();
                var small = AreaResize.Apply(values, size, generator.ImageSize);
                SampleGrid
                    .ToVisible(small, values.Length / size.Pixels, generator.Colours)
                    .CopyTo(Cell(cells, row, column));
            }
        }
    }

    private Span<float> Cell(float[] cells, int row, int column) =>
        cells.AsSpan(((row * Columns) + column) * _length, _length);

    /// <summary>Returns one column of the picture, with the conditions beside it if they are images.</summary>
    private float[] Frame(float[] cells, int column) =>
        [
            .. Enumerable
                .Range(0, Rows)
                .SelectMany(row =>
                    (float[])[.. Cell(cells, row, 0)[..(_first * _length)], .. Cell(cells, row, column)]
                ),
        ];
}
