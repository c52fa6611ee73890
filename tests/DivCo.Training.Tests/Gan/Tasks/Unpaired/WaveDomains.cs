using DivCo.Formats;
using DivCo.Images;

namespace DivCo.Training.Tests.Gan.Unpaired;

/// <summary>Two domains of wave images, one larger than the other. All images differ, and mirroring changes each of them.</summary>
internal sealed class WaveDomains(int channels = 1, ImageSize? size = null)
    : ImageDomains("waves", channels, size ?? 32, new('0', 64))
{
    public override int CountA => 24;

    public override int CountB => 40;

    public override IReadOnlyList<string> DomainNames { get; } = ["slow", "fast"];

    private protected override void Copy(int domain, int index, Augmentation augmentation, Span<float> chw)
    {
        for (var i = 0; i < chw.Length; i++)
        {
            var (y, x) = Math.DivRem(i, ImageSize.Width);
            chw[i] = (float)(0.9 * Math.Sin((0.2 * (domain + 1) * x) + (0.1 * y * (index % 5)) + index));
        }

        if (augmentation.Flip)
        {
            for (var row = 0; row < chw.Length; row += ImageSize.Width)
            {
                chw.Slice(row, ImageSize.Width).Reverse();
            }
        }
    }
}
