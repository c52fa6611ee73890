using System.Text.Json.Serialization;

namespace DivCo.Images;

/// <summary>The kinds of data sets. Each task needs one of them. Packs store the JSON names.</summary>
public enum DatasetKind
{
    /// <summary><see cref="Images.LabelledImages"/>.</summary>
    [JsonStringEnumMemberName("classes")]
    LabelledImages,

    /// <summary><see cref="Images.ImagePairs"/>.</summary>
    [JsonStringEnumMemberName("pairs")]
    ImagePairs,

    /// <summary><see cref="Images.ImageDomains"/>.</summary>
    [JsonStringEnumMemberName("domains")]
    ImageDomains,
}
