using DivCo.Engine.RandomNumbers;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>
/// Data whose true distribution is known: a grey garment of Fashion-MNIST gets a random colour, and a badge at a random place. Generators are formulas
/// that choose a garment and a style.
/// </summary>
internal sealed class PaintedGarments
{
    private const int Rows = 320;
    private const int Side = 32;
    private const int Pixels = Side * Side;

    private readonly LabelledImages _garments = (LabelledImages)
        DatasetCatalog.Open(
            new("fashion-mnist", Split.Test, Side, 1, Environment.GetEnvironmentVariable(KnownDataset.RootVariable))
        );

    /// <summary>The garments that the data don't have, by class.</summary>
    private readonly ILookup<int, int> _unseen;

    /// <param name="variety">Deviation of the data's styles. With 0, each input has one right answer.</param>
    public PaintedGarments(string task, float variety = 1)
    {
        _unseen = Enumerable.Range(Rows, _garments.Count - Rows).ToLookup(_garments.Label);
        Data = task switch
        {
            Photos.Classes => new Labelled(this, variety),
            Photos.Pairs => new Paired(this, variety),
            _ => new PairDomains(new Paired(this, variety)),
        };
    }

    public Dataset Data { get; }

    /// <param name="variety">Deviation of its styles.</param>
    public StandIn CreateGenerator(float variety) =>
        (condition, number, chw) =>
        {
            var garment = Data is LabelledImages ? _unseen[condition].ElementAt(number) : condition;
            Generate(garment, condition, DrawStyle(condition, number + 1, variety), chw);
        };

    /// <summary>Makes a true image of a random garment.</summary>
    public void IgnoreCondition(int condition, int number, Span<float> chw)
    {
        var bits = new PhiloxSequence(2, StreamPurpose.SyntheticData).Bits(0, (uint)condition, (uint)number, 0);
        var garment = Rows + (int)(bits % (ulong)(_garments.Count - Rows));
        Generate(garment, condition, DrawStyle(condition, number + 1, variety: 1), chw);
    }

    private static float[] DrawStyle(int row, int number, float variety)
    {
        var style = new float[5];
        NormalDistribution.Draw(new PhiloxSequence(1, StreamPurpose.SyntheticData), 0, row, number, style);
        return Array.ConvertAll(style, value => variety * value);
    }

    private void Generate(int garment, int condition, float[] style, Span<float> chw)
    {
        if (Data is ImageDomains domains && condition >= domains.CountA)
        {
            CopyGrey(garment, chw);
        }
        else
        {
            Paint(garment, style, chw);
        }
    }

    private void CopyGrey(int garment, Span<float> chw)
    {
        for (var channel = 0; channel < 3; channel++)
        {
            _garments.CopyImage(garment, chw.Slice(channel * Pixels, Pixels));
        }
    }

    private void Paint(int garment, float[] style, Span<float> chw)
    {
        CopyGrey(garment, chw);
        for (var i = 0; i < chw.Length; i++)
        {
            var channel = i / Pixels;
            var (y, x) = Math.DivRem(i % Pixels, Side);
            var colour = 1 / (1 + MathF.Exp(channel - 1 - (0.8f * style[channel])));
            var distance = float.Hypot(x - 16 - (3 * style[3]), y - 16 - (3 * style[4]));
            var badge = MathF.Exp(-distance * distance / 12);
            chw[i] = ((chw[i] + 1) * float.Lerp(colour, 1 - colour, badge)) - 1;
        }
    }

    private sealed class Labelled(PaintedGarments source, float variety)
        : LabelledImages("painted", 3, Side, sha256: "")
    {
        public override int Count => Rows;

        public override IReadOnlyList<string> ClassNames => source._garments.ClassNames;

        public override int Label(int index) => source._garments.Label(index);

        private protected override void Copy(int index, Augmentation augmentation, Span<float> chw) =>
            source.Paint(index, DrawStyle(index, number: 0, variety), chw);
    }

    private sealed class Paired(PaintedGarments source, float variety) : ImagePairs("painted", 3, Side, sha256: "")
    {
        public override int Count => Rows;

        public override int InputChannels => Channels;

        private protected override void Copy(
            int index,
            Augmentation augmentation,
            Span<float> input,
            Span<float> target
        )
        {
            source.CopyGrey(index, input);
            source.Paint(index, DrawStyle(index, number: 0, variety), target);
        }
    }
}
