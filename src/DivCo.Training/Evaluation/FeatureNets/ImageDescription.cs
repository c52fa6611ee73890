namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>The values that the default metric keeps of an image.</summary>
/// <param name="Features">Values that describe its look.</param>
/// <param name="Layout">Values that describe where things are.</param>
/// <param name="Thumbnail">[at most 3 channels, 16, 16].</param>
internal sealed record ImageDescription(float[] Features, float[] Layout, float[] Thumbnail);
