using System.Text;
using ADRaffy.ENSNormalize;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The rules that turn a folder's files into images. A sweep keeps the version that it began with, because another one may give other
/// images or labels. Its records, its call and its checkpoints store that number; where it's missing, it's 0.
/// </summary>
public sealed record ImageReader(int Version)
{
    public static ImageReader Latest { get; } = new(Version: 2);

    public int MaxSide => Version == 0 ? 1 << 14 : 1 << 15;

    public int MaxPixels => Version == 0 ? 1 << 26 : 1 << 28;

    public int MaxFileBytes => Version == 0 ? 1 << 26 : 1 << 29;

    /// <summary>False to apply only the orientations that Skia finds.</summary>
    public bool ReadsAllOrientations => Version > 0;

    /// <summary>True to keep long metadata from the libraries, and only search their text for the orientation.</summary>
    public bool SkipsLongMetadata => Version > 1;

    /// <summary>True if a file that matches the patterns of both sides is paired with itself too.</summary>
    public bool PairsFilesWithThemselves => Version == 0;

    /// <summary>Returns false for a file that is an image, but not for this version.</summary>
    public bool Reads(string path) => Version > 0 || !path.EndsWith(".jfif", StringComparison.OrdinalIgnoreCase);

    /// <summary>Returns the form in which names are compared: Unicode's NFC. macOS stores an accent apart from its letter.</summary>
    /// <remarks>Without ICU, <c>string.Normalize</c> changes nothing. This package has Unicode's own algorithm and tables.</remarks>
    public string Normalize(string name) => Version == 0 || Ascii.IsValid(name) ? name : ENSNormalize.NF.NFC(name);
}
