using System.IO.Compression;
using System.Text;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using SkiaSharp;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>Images and their names as cameras, browsers and macOS save them.</summary>
public sealed class SavedImagesTests : IDisposable
{
    private const int Size = 8;

    /// <summary>A TIFF header and one entry, which says that the image lies on its side.</summary>
    private static readonly byte[] _exif = Convert.FromHexString(
        "4D4D002A00000008000101120003000000010006000000000000"
    );

    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

    [Theory]
    [InlineData("Caf\u00E9", "Cafe\u0301")]
    [InlineData("\u00C9t\u00E9", "E\u0301te\u0301")]
    [InlineData("\uD55C", "\u1112\u1161\u11AB")]
    [InlineData("\u1EC7", "e\u0302\u0323")]
    public void Names_give_the_same_images_in_any_Unicode_form(string composed, string decomposed)
    {
        using var mixed = new ImageTree();
        foreach (var number in Enumerable.Range(0, 10))
        {
            var name = number % 2 == 0 ? composed : decomposed;
            _tree
                .Add($"{composed}/{composed}{number}.png", number, Size, Size)
                .Add($"Zoo/{number}.png", number + 10, Size, Size);
            mixed
                .Add($"{name}/{name}{number}.png", number, Size, Size)
                .Add($"Zoo/{number}.png", number + 10, Size, Size);
        }

        var clean = Open(_tree, "{class}/*");
        var found = Open(mixed, "{class}/*");
        Assert.Equal(clean.ClassNames, found.ClassNames);
        Assert.Equal((clean.Sha256, clean.PixelsSha256), (found.Sha256, found.PixelsSha256));
        Assert.Equal(Open(_tree, $"{decomposed}/*").Count, Open(mixed, $"{composed}/*").Count);

        static LabelledImages Open(ImageTree tree, string images) =>
            (LabelledImages)
                DatasetCatalog.Open(
                    tree.Request(DatasetKind.LabelledImages, Size) with
                    {
                        Patterns = new() { Images = images },
                        Validation = 0.3,
                    }
                );
    }

    [Fact]
    public void A_jfif_file_is_a_JPEG_and_only_the_first_reader_leaves_it_out()
    {
        _tree.Add("cat/1.JFIF", 1, Size, Size, format: SKEncodedImageFormat.Jpeg).Add("cat/2.png", 2, Size, Size);
        var request = _tree.Request(DatasetKind.LabelledImages, Size);
        Assert.Equal(2, ((LabelledImages)DatasetCatalog.Open(request)).Count);
        Assert.Equal(1, ((LabelledImages)DatasetCatalog.Open(request with { Reader = new(0) })).Count);
    }

    [Theory]
    [InlineData("exif", 3)]
    [InlineData("exif", 4)]
    [InlineData("xmp", 3)]
    public void A_PNG_on_its_side_is_put_upright(string kind, int channels)
    {
        var xmp =
            """
            <x:xmpmeta xmlns:x="adobe:ns:meta/"><rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#">
            <rdf:Description xmlns:tiff="http://ns.adobe.com/tiff/1.0/" tiff:Orientation="6"/></rdf:RDF></x:xmpmeta>
            """u8;
        byte[] chunk = kind == "exif" ? [.. "eXIf"u8, .. _exif] : [.. "iTXtXML:com.adobe.xmp\0\0\0\0\0"u8, .. xmp];
        var stored = ImagePng.Draw(6, 4, channels, bits: 8, (channel, x, y) => ImageTree.Level(1, channel, x, y));
        var upright = ImagePng.Draw(4, 6, channels, bits: 8, (channel, x, y) => ImageTree.Level(1, channel, y, 3 - x));
        var marked = ImagePng.AddChunk(stored, chunk);
        _tree.Add("1.png", marked);

        Assert.Equal(Decode(upright, ImageReader.Latest), Decode(marked, ImageReader.Latest));
        Assert.Equal((4, 6), ImageDecoder.SizeOf(_tree.File("1.png"), ImageReader.Latest));
        Assert.Equal(Decode(stored, ImageReader.Latest), Decode(marked, new(0)));

        byte[] Decode(byte[] file, ImageReader reader) =>
            [.. ImageDecoder.Decode(file, new PixelFormat(channels), reader).Levels];
    }

    [Theory]
    [InlineData("png")]
    [InlineData("compressed png")]
    [InlineData("webp")]
    [InlineData("jpeg")]
    public void A_long_XMP_list_reaches_no_library_and_the_orientation_still_counts(string kind)
    {
        var random = new Random(1);
        var list = string.Concat(Enumerable.Range(0, 5000).Select(_ => $"<rdf:li>{random.GetHexString(32)}</rdf:li>"));
        var xmp = Encoding.ASCII.GetBytes($"{list}<tiff:Orientation>6</tiff:Orientation>");
        var format = Enum.Parse<SKEncodedImageFormat>(kind.Split(' ')[^1], ignoreCase: true);
        var plain = File.ReadAllBytes(_tree.Add("plain", 1, 6, 4, format: format).File("plain"));
        var file = kind switch
        {
            "png" => ImagePng.AddChunk(plain, [.. "iTXtXML:com.adobe.xmp\0\0\0\0\0"u8, .. xmp]),
            "compressed png" => ImagePng.AddChunk(
                plain,
                [.. "iTXtXML:com.adobe.xmp\0\u0001\0\0\0"u8, .. Compress(xmp)]
            ),
            "webp" => Chunk("RIFF"u8, [.. plain[8..], .. Chunk("XMP "u8, [.. xmp, .. new byte[xmp.Length % 2]])]),
            _ =>
            [
                .. plain[..2],
                .. Segment([.. "Exif\0\0"u8, .. _exif]),
                .. xmp.Chunk(60_000).SelectMany(Extend),
                .. plain[2..],
            ],
        };

        Assert.InRange(LeanImage.Create(file, ImageReader.Latest).Bytes.Length - plain.Length, 0, 100);
        Assert.Same(file, LeanImage.Create(file, new(1)).Bytes);
        var image = ImageDecoder.Decode(file);
        Assert.Equal((4, 6), (image.Width, image.Height));
        Assert.Equal((4, 6), ImageDecoder.SizeOf(_tree.Add("long", file).File("long"), ImageReader.Latest));

        static byte[] Extend(byte[] part) => Segment([.. "http://ns.adobe.com/xmp/extension/\0"u8, .. part]);

        static byte[] Segment(byte[] data) =>
            [0xFF, 0xE1, (byte)((data.Length + 2) >> 8), (byte)(data.Length + 2), .. data];

        static byte[] Compress(byte[] text)
        {
            using var packed = new MemoryStream();
            using (var stream = new ZLibStream(packed, CompressionLevel.Fastest))
            {
                stream.Write(text);
            }

            return packed.ToArray();
        }
    }

    [Fact]
    public void A_WebP_whose_EXIF_has_the_prefix_of_JPEG_is_put_upright()
    {
        _tree.Add("1.webp", 1, 6, 4, format: SKEncodedImageFormat.Webp);
        var simple = File.ReadAllBytes(_tree.File("1.webp"));
        Assert.Equal("VP8 "u8, simple.AsSpan(12, 4));
        byte[] header = [0x08, 0, 0, 0, 5, 0, 0, 3, 0, 0];
        byte[] content =
        [
            .. "WEBP"u8,
            .. Chunk("VP8X"u8, header),
            .. simple[12..],
            .. Chunk("EXIF"u8, [.. "Exif\0\0"u8, .. _exif]),
        ];

        var image = ImageDecoder.Decode(Chunk("RIFF"u8, content));
        Assert.Equal((4, 6), (image.Width, image.Height));
    }

    [Fact]
    public void A_refusal_names_a_deep_JPEG_a_NumPy_file_and_the_class_without_images()
    {
        _tree.Add("cat/1.jpg", 1, Size, Size, format: SKEncodedImageFormat.Jpeg).Add("dog/1.png", 2, Size, Size);
        var jpeg = File.ReadAllBytes(_tree.File("cat/1.jpg"));
        var frame = jpeg.AsSpan().IndexOf((byte[])[0xFF, 0xC0]);
        (jpeg[frame + 1], jpeg[frame + 4]) = (0xC1, 12);
        _tree.Add("cat/1.jpg", jpeg).Add("cat/2.png", [0x93, .. "NUMPY"u8, 1, 0]);

        var refusal = Assert.Throws<DatasetException>(() =>
            DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, Size))
        );
        Assert.Mentions(refusal.Message, "no image in cat", "1.jpg", "12 bits", "2.png", ".npy");
    }

    [Fact]
    [Trait("speed", "long")]
    public void A_photo_of_108_megapixels_is_used()
    {
        using var bitmap = new SKBitmap(new SKImageInfo(12_000, 9_000, SKColorType.Gray8, SKAlphaType.Opaque));
        bitmap.Erase(SKColors.Gray);
        using var jpeg = bitmap.Encode(SKEncodedImageFormat.Jpeg, 90);
        _tree.Add("cat/1.jpg", jpeg.ToArray());
        Assert.Equal(1, FolderReport.Create(_tree.Request(DatasetKind.LabelledImages, Size)).Count);
    }

    private static byte[] Chunk(ReadOnlySpan<byte> name, byte[] data) =>
        [.. name, .. BitConverter.GetBytes(data.Length), .. data];
}
