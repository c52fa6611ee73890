using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>Size and channels of a data set's images, with the reasons that error messages give.</summary>
public sealed record DatasetForm(ImageSize Size, string WhySize, int Channels, string WhyChannels);
