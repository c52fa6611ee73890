using MetadataExtractor;
using MetadataExtractor.Formats.Exif;
using MetadataExtractor.Formats.Jpeg;
using MetadataExtractor.Formats.Xmp;
using SkiaSharp;

namespace DivCo.Images.Folders;

/// <summary>The facts in an image file that Skia doesn't read in every format.</summary>
internal static class ImageMetadata
{
    /// <summary>Returns the orientation in EXIF, or else in XMP, as Pillow does. Null if there is no valid one.</summary>
    public static SKEncodedOrigin? FindOrientation(Stream file)
    {
        var sections = Read(file);
        var inExif = sections
            .OfType<ExifIfd0Directory>()
            .Select(exif => exif.GetString(ExifDirectoryBase.TagOrientation));
        var inXmp = sections
            .OfType<XmpDirectory>()
            .Select(xmp => xmp.XmpMeta?.GetPropertyString(Schema.ExifTiffProperties, "Orientation"));
        var text = inExif.Concat(inXmp).OfType<string>().FirstOrDefault();
        return int.TryParse(text, out var number) && number is >= 1 and <= 8 ? (SKEncodedOrigin)number : null;
    }

    /// <summary>Returns the bits per value of a JPEG file. Null for any other file.</summary>
    public static int? FindJpegBits(Stream file) =>
        Read(file).OfType<JpegDirectory>().FirstOrDefault() is { } jpeg
        && jpeg.TryGetInt32(JpegDirectory.TagDataPrecision, out var bits)
            ? bits
            : null;

    private static IReadOnlyList<MetadataExtractor.Directory> Read(Stream file)
    {
        try
        {
            return ImageMetadataReader.ReadMetadata(file);
        }
        catch (Exception)
        {
            return []; // the library has no list of its exceptions, and damaged metadata don't spoil the pixels
        }
    }
}
