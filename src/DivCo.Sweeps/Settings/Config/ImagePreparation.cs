namespace DivCo.Sweeps.Settings;

/// <summary>Settings with which the images of a folder were prepared. The hash of the data set doesn't depend on them.</summary>
/// <param name="LoadSize">Height after resizing, before a window of the model's size is cropped. For patches, their height.</param>
/// <param name="Crop">True if only the centre of each image is used.</param>
/// <param name="Format">Format of the images that the model generates. Null for ordinary images, grey or in colour.</param>
/// <param name="InputFormat">The same for the inputs of pairs.</param>
public sealed record ImagePreparation(
    int LoadSize,
    bool Crop,
    PixelFormat? Format = null,
    PixelFormat? InputFormat = null
)
{
    public ImageReader Reader { get; init; } = ImageReader.Latest;
}
