namespace DivCo.Images.Folders;

/// <summary>The formats that users give by mistake, such as an iPhone's HEIC photo with the extension .jpg.</summary>
internal static class FileSignature
{
    /// <summary>Returns the format that a file's first bytes show. Null if it's unknown.</summary>
    public static string? Identify(ReadOnlySpan<byte> file) =>
        file switch
        {
            [_, _, _, _, .. var rest] when rest.StartsWith("ftypavif"u8) => "AVIF",
            [_, _, _, _, .. var rest] when rest.StartsWith("ftyphei"u8) || rest.StartsWith("ftypmif1"u8) => "HEIC",
            [0x93, .. var rest] when rest.StartsWith("NUMPY"u8) => "a NumPy array (.npy)",
            _ when file.StartsWith("II*\0"u8) || file.StartsWith("MM\0*"u8) => "TIFF",
            _ when file.StartsWith("%PDF"u8) => "PDF",
            _ when file.StartsWith("8BPS"u8) => "PSD",
            _ when file.StartsWith("PK\u0003\u0004"u8) => "a ZIP archive",
            _ => null,
        };
}
