using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>The sizes of the training that <c>divco init</c> writes.</summary>
/// <param name="StepSeconds">Time of a step, estimated or measured.</param>
internal sealed record TrainingSize(ImageSize Image, int Width, int Batch, double Hours, double StepSeconds)
{
    public const double MaxHours = 1000;

    private const int MostSteps = 10_000_000,
        LeastSide = 32,
        MostSide = 1024;

    /// <summary>Steps between two checkpoints, with two significant digits.</summary>
    public int CheckpointEvery =>
        (int)Math.Clamp(double.Parse($"{Hours * 3600 / StepSeconds / Checkpoints:G2}"), 1, MostSteps / Checkpoints);

    public int Steps => Checkpoints * CheckpointEvery;

    /// <summary>Ten, but at least one in an hour.</summary>
    private int Checkpoints => (int)Math.Max(CheckpointSteps.Fewest, Math.Ceiling(Hours));

    /// <summary>Returns a copy with the time of a step that has led to this value of <see cref="Steps"/>.</summary>
    public TrainingSize WithSteps(int steps) => this with { StepSeconds = Hours * 3600 / steps };

    /// <summary>Returns the largest images and networks that get enough steps in the given time, or the smallest ones.</summary>
    /// <param name="images">Number of training images. The batch can't be larger.</param>
    /// <param name="shortest">Shortest side of the training images. They are enlarged only up to 32 pixels.</param>
    /// <param name="aspect">Their width divided by their height.</param>
    public static TrainingSize Choose(string task, int images, int shortest, double aspect, double hours, bool onGpu)
    {
        // The sides and widths in the order of their cost, the batch at 32 pixels, and a CPU core's seconds for one condition at width 16.
        ((int Side, int Width)[] Levels, int Batch, double Seconds) usual = task switch
        {
            TaskKinds.Paired => ([(32, 8), (64, 8), (64, 16), (128, 16), (128, 32), (256, 32), (256, 64)], 4, 0.008),
            TaskKinds.Unpaired => ([(32, 8), (64, 8), (64, 16), (128, 16), (128, 32), (256, 32), (256, 64)], 4, 0.32),
            _ => ([(32, 8), (32, 16), (64, 16), (64, 32), (128, 32), (128, 64), (128, 128)], 32, 0.0022),
        };
        var sizes = Array.ConvertAll(usual.Levels, level => Create(level.Side, level.Width));

        // The papers train 256 pixels at width 64 for about 100,000 steps. We accept two thirds, and fewer in proportion for smaller networks.
        return sizes.LastOrDefault(size => size.Steps >= 4 * size.Image.Shorter * size.Width, sizes[0]);

        TrainingSize Create(int side, int width)
        {
            side = Math.Clamp(shortest / 4 * 4, LeastSide, side);
            var image = new ImageSize(Stretch(side, 1 / aspect), Stretch(side, aspect));

            // The batch shrinks as the images grow. Classes need enough for batch norm. Pairs and domains may take two images for each condition.
            var shrunk = usual.Batch * LeastSide / side;
            var least = onGpu ? usual.Batch : 16;
            var most =
                task == TaskKinds.ClassConditional
                    ? Math.Min(images, Math.Max(least, shrunk))
                    : Math.Min(images / 2, shrunk);
            var batch = 1 << int.Log2(Math.Clamp(most, 1, usual.Batch));

            // The time grows more slowly than the square of the width, because wider layers use a device better. The GPU's speed is a guess.
            var onCore = usual.Seconds * batch * image.Pixels / (32 * 32) * Math.Pow(width / 16.0, 1.5);
            return new(image, width, batch, hours, onGpu ? 0.01 + (onCore / 200) : onCore);
        }
    }

    /// <summary>Returns a side that is longer by a factor of at least 1. All built-in networks take multiples of 4.</summary>
    private static int Stretch(int side, double factor) =>
        Math.Min(MostSide, 4 * (int)Math.Round(Math.Clamp(factor, 1, 8) * side / 4));
}
