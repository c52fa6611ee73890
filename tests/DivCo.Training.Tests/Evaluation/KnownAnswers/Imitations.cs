using DivCo.Engine.RandomNumbers;
using DivCo.Images;
using DivCo.Tasks.Evaluation;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>Kinds of fake generators, whose quality is known.</summary>
public enum Imitation
{
    /// <summary>Returns real images.</summary>
    Real,

    /// <summary>Returns correct images, slightly darkened and with a little noise.</summary>
    Good,

    /// <summary>
    /// Returns the same correct image for all latents, but a different one for each class
    /// or input. For translation between domains, returns one image for all inputs.
    /// </summary>
    Collapsed,

    /// <summary>Returns noise.</summary>
    Noise,

    /// <summary>Returns its input.</summary>
    Identity,
}

/// <summary>Images from the fake generators.</summary>
internal static class Imitations
{
    private static readonly PhiloxSequence _stream = new(seed: 7, StreamPurpose.SyntheticData);

    /// <summary>Returns a function that generates an imitation's images for the conditions of a data set.</summary>
    /// <param name="training">The training split. Its images are the correct results for their classes.</param>
    public static StandIn For(Imitation imitation, Dataset training, Dataset dataset)
    {
        var right = RightAnswers(training, dataset);
        return imitation switch
        {
            Imitation.Real => right,
            Imitation.Good => (condition, latent, chw) =>
            {
                right(condition, latent, chw);
                Alter(condition, latent, chw);
            },
            Imitation.Collapsed when dataset is ImageDomains domains => (condition, _, chw) =>
                right(condition < domains.CountA ? 0 : domains.CountA, 0, chw),
            Imitation.Collapsed => (condition, _, chw) => right(condition, 0, chw),
            Imitation.Noise => CopyNoise,
            _ => (condition, _, chw) => dataset.CopyCondition(condition, chw),
        };
    }

    private static StandIn RightAnswers(Dataset training, Dataset dataset) =>
        dataset switch
        {
            ModeDomains domains => domains.CopyTranslation,
            _ => Comparisons.CreateStandIns(training, dataset, seed: 3),
        };

    private static void Alter(int condition, int latent, Span<float> chw)
    {
        var noise = Uniforms(time: 2, condition, latent, chw.Length);
        for (var i = 0; i < chw.Length; i++)
        {
            chw[i] = (float)Math.Clamp((0.97 * chw[i]) - 0.02 + (0.06 * (noise[i] - 0.5)), -1, 1);
        }
    }

    private static void CopyNoise(int condition, int latent, Span<float> chw)
    {
        var noise = Uniforms(time: 3, condition, latent, chw.Length);
        for (var i = 0; i < chw.Length; i++)
        {
            chw[i] = (float)((2 * noise[i]) - 1);
        }
    }

    private static double[] Uniforms(uint time, int condition, int latent, int count)
    {
        var noise = new double[count];
        _stream.Uniforms(time, (uint)condition, (uint)latent, noise);
        return noise;
    }
}
