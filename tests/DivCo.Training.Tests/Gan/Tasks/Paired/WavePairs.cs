using DivCo.Formats;
using DivCo.Images;

namespace DivCo.Training.Tests.Gan.Paired;

/// <summary>Pairs of images made of waves, in memory, with any number of channels. The default size is 32 x 32.</summary>
internal sealed class WavePairs(int inputChannels, int channels, ImageSize? size = null, int count = 40)
    : ImagePairs("waves", channels, size ?? 32, "waves")
{
    public override int Count => count;

    public override int InputChannels => inputChannels;

    private protected override void Copy(int index, Augmentation augmentation, Span<float> input, Span<float> target)
    {
        Fill(input, index, 0.21f);
        Fill(target, index, 0.37f);
        if (augmentation.Flip)
        {
            Augmentation.Mirror(input, ImageSize.Width);
            Augmentation.Mirror(target, ImageSize.Width);
        }
    }

    private static void Fill(Span<float> image, int index, float pitch)
    {
        for (var i = 0; i < image.Length; i++)
        {
            image[i] = MathF.Sin((pitch * (i % 32)) + (0.13f * (i / 32)) + (0.7f * index * (1 + (i / 1024))));
        }
    }
}
