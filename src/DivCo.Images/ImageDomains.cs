using DivCo.Formats;

namespace DivCo.Images;

/// <summary>Images of two domains, A and B, without any pairs.</summary>
public abstract class ImageDomains(string name, int channels, ImageSize imageSize, string sha256)
    : Dataset(name, channels, imageSize, sha256)
{
    /// <summary>Number of images of domain A.</summary>
    public abstract int CountA { get; }

    /// <summary>Number of images of domain B.</summary>
    public abstract int CountB { get; }

    /// <summary>Names of the two domains, A first.</summary>
    public abstract IReadOnlyList<string> DomainNames { get; }

    /// <summary>Number of conditions: the images of domain A, which are translated to B, followed by those of domain B, which are translated to A.</summary>
    public sealed override int Conditions => CountA + CountB;

    internal sealed override long[] ConditionShape => ImageSize.Shape(Channels);

    internal sealed override DatasetKind Kind => DatasetKind.ImageDomains;

    /// <summary>Copies an image of domain A to <paramref name="chw"/>: channels, then rows, then columns, values in [-1, 1].</summary>
    /// <param name="augmentation">Crop and mirroring. Ignored if the data set wasn't opened with augmentation.</param>
    /// <exception cref="ArgumentOutOfRangeException">The index is out of range.</exception>
    /// <exception cref="ArgumentException"><paramref name="chw"/> does not have <see cref="Dataset.ImageLength"/> values.</exception>
    public void CopyA(int index, Augmentation augmentation, Span<float> chw)
    {
        Check(index, CountA, chw, ImageLength, "images of domain A");
        Copy(0, index, augmentation, chw);
    }

    /// <summary>Copies an image of domain B.</summary>
    /// <inheritdoc cref="CopyA"/>
    public void CopyB(int index, Augmentation augmentation, Span<float> chw)
    {
        Check(index, CountB, chw, ImageLength, "images of domain B");
        Copy(1, index, augmentation, chw);
    }

    internal override void CopyCondition(int condition, Span<float> values)
    {
        if (condition < CountA)
        {
            CopyA(condition, Augmentation.None, values);
        }
        else
        {
            CopyB(condition - CountA, Augmentation.None, values);
        }
    }

    /// <param name="domain">0 for A, 1 for B.</param>
    private protected abstract void Copy(int domain, int index, Augmentation augmentation, Span<float> chw);
}
