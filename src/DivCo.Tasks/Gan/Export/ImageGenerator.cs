using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Pictures;
using DivCo.Tasks.Sampling;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Generates images with a trained model. The same condition, seed and index give the same image, regardless of how many images
/// are requested.
/// </summary>
/// <remarks>Several threads can generate images at the same time.</remarks>
/// <param name="seed">Seed of the latents and the noise. With the trial's own seed, the first sixteen random latents are those of its sample pictures.</param>
public sealed class ImageGenerator(TrainedModel model, ulong seed)
{
    private readonly Lazy<(int Least, int Multiple)> _inputSides = new(() =>
        TaskCatalog.FindInputSides(model.Task.Config)
    );

    /// <summary>Number of conditions. They are numbered from 0.</summary>
    public int Conditions => model.Task.Conditions;

    /// <summary>Names of the conditions. Null if conditions are images without names.</summary>
    public IReadOnlyList<string>? ConditionNames { get; } = (model.Dataset as LabelledImages)?.ClassNames;

    /// <summary>The few conditions that sample pictures show.</summary>
    public IReadOnlyList<int> PictureConditions => model.Task.PictureConditions;

    public int LatentDim => model.Task.LatentDim;

    public int Channels => model.Dataset.Channels;

    /// <summary>Channels of the images that the generator translates.</summary>
    public int InputChannels => (model.Dataset as ImagePairs)?.InputChannels ?? Channels;

    /// <summary>Channels of a picture that shows inputs and results: 1 or 3. See <see cref="SampleGrid.ToVisible"/>.</summary>
    public int Colours => SampleGrid.CountColours(model.Dataset);

    public ImageSize ImageSize => model.Dataset.ImageSize;

    /// <summary>
    /// Number of images in each call of the network. It's fixed, because another number would change the last bits of the result. An input often
    /// needs only one result, and can be large.
    /// </summary>
    public int Rows => ConditionNames is null || model.Task.DrawsAlone ? 1 : FixedSamples.PerCondition;

    /// <summary>Estimates the memory that generating one image needs, per pixel. A call keeps all its feature maps until it ends.</summary>
    public static long EstimateBytesPerPixel(TrainingConfig config)
    {
        var width = config.Model.Width;
        var maps = config.Task switch
        {
            TaskKinds.Unpaired => 36 * (width + (config.Model.LatentDim / 2)),
            TaskKinds.Paired => (6 * width) + (3 * config.Model.LatentDim),
            _ => 2 * width,
        };
        return sizeof(float) * (maps + (4L * (config.Model.Channels + config.Model.InputChannels)));
    }

    /// <summary>Returns the number of pixels that the generator computes at once for an input, including the padding.</summary>
    public long CountPixels((int Width, int Height) size) => (long)Pad(size.Width) * Pad(size.Height);

    /// <summary>Draws independent latents from N(0, 1), [count, latent dim].</summary>
    /// <param name="first">Index of the first latent, among all latents of the condition.</param>
    public float[] RandomLatents(int condition, int count, int first = 0)
    {
        var latents = new float[count * LatentDim];
        model.Task.DrawFixedLatents(seed, condition, first, latents);
        return latents;
    }

    /// <summary>
    /// Interpolates between the first two random latents of a condition, [latent dim]. Follows the great circle between the two, so that each
    /// point is as likely as a random latent.
    /// </summary>
    /// <param name="share">From 0 for the first latent to 1 for the second.</param>
    public float[] Interpolate(int condition, double share)
    {
        var ends = RandomLatents(condition, 2);
        var from = ends[..LatentDim];
        var to = ends[LatentDim..];
        var (first, second) = Weights(from, to, share);
        return [.. from.Zip(to, (one, other) => (float)((first * one) + (second * other)))];
    }

    /// <inheritdoc cref="Generate(int, int, ReadOnlySpan{float})"/>
    public float[] Generate(int condition, ReadOnlySpan<float> latents) =>
        Generate(condition, latents.Length / LatentDim, latents);

    /// <summary>Generates images of one condition.</summary>
    /// <param name="count">Number of images. If the model has no latents, all images are equal.</param>
    /// <param name="latents">[count, latent dim].</param>
    /// <returns>[count, C, H, W] in [-1, 1].</returns>
    public float[] Generate(int condition, int count, ReadOnlySpan<float> latents) =>
        GenerateAtOnce(condition, count, latents, input: null, number: 0);

    /// <inheritdoc cref="Generate(int, int, ReadOnlySpan{float})"/>
    /// <param name="input">An image of any size that replaces the condition's own, and whose size the results get.</param>
    /// <param name="number">Index of the first image, among all images of the condition. It decides their noise.</param>
    internal float[] Generate(int condition, int count, float[] latents, Pixels? input, int number = 0)
    {
        if (input is null)
        {
            return GenerateAtOnce(condition, count, latents, input: null, number);
        }

        // The input is mirrored at its end up to the next size that the generator takes.
        var padded = input.Extend(new(Pad(input.Height), Pad(input.Width)));
        var images = GenerateAtOnce(condition, count, latents, padded, number);
        var cropped = new float[count * Channels * input.Size.Pixels];
        for (var line = 0; line < count * Channels * input.Height; line++)
        {
            var (plane, y) = Math.DivRem(line, input.Height);
            Array.Copy(images, ((plane * padded.Height) + y) * padded.Width, cropped, line * input.Width, input.Width);
        }

        return cropped;
    }

    /// <param name="input">Null for the condition's own. Otherwise it has a size that the generator takes.</param>
    private float[] GenerateAtOnce(int condition, int count, ReadOnlySpan<float> latents, Pixels? input, int number)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual((uint)condition, (uint)Conditions, nameof(condition));
        var task = model.Task;
        var height = input?.Height ?? ImageSize.Height;
        var width = input?.Width ?? ImageSize.Width;
        var length = Channels * height * width;
        var images = new float[checked(count * length)];
        for (var first = 0; first < count; first += Rows)
        {
            TorchRuntime.EnterThread();
            using var scope = NewDisposeScope();
            var taken = Math.Min(Rows, count - first);
            var call = new HostTensor<float>(Rows, LatentDim);
            call.Values.Clear();
            latents.Slice(first * LatentDim, taken * LatentDim).CopyTo(call.Values);
            var given = input is null ? null : Upload(input);
            ulong[] noise =
            [
                .. Enumerable
                    .Range(number + first, Rows)
                    .Select(one => GanTask.DrawNoiseSeed(seed, isShown: true, condition, one)),
            ];
            var generated = task.Device.Evaluate(() => task.Generate(task.State, condition, call.Tensor, given, noise));
            ComputeDevice.Read(generated.narrow(0, 0, taken), images.AsSpan(first * length, taken * length));
        }

        return images;
    }

    /// <inheritdoc cref="GanTask.EncodeStyle"/>
    internal float[]? EncodeStyle(int condition, Pixels image)
    {
        TorchRuntime.EnterThread();
        using var scope = NewDisposeScope();
        var latent = model.Task.Device.Evaluate(() => model.Task.EncodeStyle(condition, Upload(image)));
        return latent is null ? null : ComputeDevice.Read<float>(latent);
    }

    /// <summary>Returns a condition as an image, [input channels, H, W]. Null if conditions aren't images.</summary>
    public float[]? ConditionImage(int condition)
    {
        TorchRuntime.EnterThread();
        using var scope = NewDisposeScope();
        return model.Task.ConditionImage(condition) is { } image ? ComputeDevice.Read<float>(image) : null;
    }

    /// <summary>Copies an image to the device, as [1, C, H, W].</summary>
    private Tensor Upload(Pixels image)
    {
        var host = new HostTensor<float>([1, .. image.Size.Shape(image.Format.ModelChannels)]);
        image.ToValues().CopyTo(host.Values);
        return model.Task.Device.Upload(host);
    }

    /// <summary>Returns the next height or width that the generator takes.</summary>
    private int Pad(int side)
    {
        var (least, multiple) = _inputSides.Value;
        return Math.Max(least, (side + multiple - 1) / multiple * multiple);
    }

    private static (double First, double Second) Weights(float[] from, float[] to, double share)
    {
        var dot = 0.0;
        var one = 0.0;
        var other = 0.0;
        for (var i = 0; i < from.Length; i++)
        {
            dot = dot + ((double)from[i] * to[i]);
            one = one + ((double)from[i] * from[i]);
            other = other + ((double)to[i] * to[i]);
        }

        var angle = Math.Acos(Math.Clamp(dot / Math.Sqrt(one * other), -1, 1));
        return angle is < 1e-6 or > Math.PI - 1e-6
            ? (1 - share, share)
            : (Math.Sin((1 - share) * angle) / Math.Sin(angle), Math.Sin(share * angle) / Math.Sin(angle));
    }
}
