using System.Text.Json.Serialization;

namespace DivCo.Tasks.Data;

/// <summary>The kinds of data sets. Each task needs one of them. Packs store the JSON names.</summary>
public enum DatasetKind
{
    /// <summary><see cref="Data.LabelledImages"/>.</summary>
    [JsonStringEnumMemberName("classes")]
    LabelledImages,

    /// <summary><see cref="Data.ImagePairs"/>.</summary>
    [JsonStringEnumMemberName("pairs")]
    ImagePairs,

    /// <summary><see cref="Data.ImageDomains"/>.</summary>
    [JsonStringEnumMemberName("domains")]
    ImageDomains,
}
