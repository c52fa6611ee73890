using DivCo.Images;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>Two domains whose right translations are known: the inputs of the first half of some pairs (A), and the targets of the others (B).</summary>
internal sealed class PairDomains(ImagePairs pairs)
    : ImageDomains(pairs.Name, pairs.Channels, pairs.ImageSize, sha256: "")
{
    public override int CountA => pairs.Count / 2;

    public override int CountB => pairs.Count - CountA;

    public override IReadOnlyList<string> DomainNames => ["inputs", "targets"];

    public void CopyTranslation(int condition, Span<float> chw) =>
        CopyHalf(condition, isTarget: condition < CountA, chw);

    private protected override void Copy(int domain, int index, Augmentation augmentation, Span<float> chw) =>
        CopyHalf((domain * CountA) + index, isTarget: domain == 1, chw);

    private void CopyHalf(int pair, bool isTarget, Span<float> chw)
    {
        var input = new float[ImageLength];
        var target = new float[ImageLength];
        pairs.CopyPair(pair, Augmentation.None, input, target);
        (isTarget ? target : input).CopyTo(chw);
    }
}
