using DivCo.Images;
using DivCo.Tasks.Data;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>
/// Two domains made from the synthetic data set: discs (A) and rings (B), each in eight positions. The correct translation keeps the position.
/// </summary>
internal sealed class ModeDomains(Split split, int countA, int countB)
    : ImageDomains("discs-to-rings", 1, 32, $"{Modes.Create(32, 1, split).Sha256[..40]}{countA:x12}{countB:x12}")
{
    private const int Disc = 0;
    private const int Ring = 3;

    private readonly Modes _images = Modes.Create(32, 1, split);

    public override int CountA => countA;

    public override int CountB => countB;

    public override IReadOnlyList<string> DomainNames { get; } = ["discs", "rings"];

    /// <summary>Copies a correct translation of an image. The latent determines the noise in the translation.</summary>
    public void CopyTranslation(int condition, int latent, Span<float> chw)
    {
        var (image, figure) = condition < countA ? (condition, Ring) : (condition - countA, Disc);
        var place = image % Modes.ModesPerClass;
        Copy(figure, place + (Modes.ModesPerClass * ((image + latent) % 32)), chw);
    }

    private protected override void Copy(int domain, int index, Augmentation augmentation, Span<float> chw) =>
        Copy(domain == 0 ? Disc : Ring, index, chw);

    private void Copy(int figure, int index, Span<float> chw) =>
        _images.CopyImage((index * _images.Classes) + figure, chw);
}
