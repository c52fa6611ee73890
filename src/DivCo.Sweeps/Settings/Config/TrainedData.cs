namespace DivCo.Sweeps.Settings;

/// <summary>The facts about a trial's training images that its checkpoints store.</summary>
/// <param name="Name">Name of the data set, as in a spec's <c>dataset.name</c>.</param>
/// <param name="Sha256">Identifies the images and their order.</param>
/// <param name="PixelsSha256">SHA-256 of the prepared images and their labels.</param>
/// <param name="ClassNames">Names of the classes, in order. Null if there are none.</param>
/// <param name="Preparation">Null for data sets that always have the model's size.</param>
public sealed record TrainedData(
    string Name,
    string Sha256,
    string PixelsSha256,
    IReadOnlyList<string>? ClassNames,
    ImagePreparation? Preparation
);
