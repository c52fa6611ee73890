using SkiaSharp;

namespace DivCo.Engine.Pictures;

/// <summary>
/// Draws the name of each row of a sample picture beside the row. The font is built in (5 x 7 points), because servers may have no fonts, and every
/// machine must create the same picture.
/// </summary>
public sealed class RowNames
{
    public const int Height = 9 * Scale;
    public const int LineHeight = Height + 2;

    private const int Scale = 2;
    private const int Advance = 6 * Scale;
    private const int Margin = 4;
    private const int MaxLetters = 24;
    private const int WrappedLetters = 20;
    private const byte Ink = 235;
    private const char Unknown = '?';

    /// <summary>
    /// The font. Each entry is a letter followed by its rows from top to bottom. A row is one base-32 digit whose bits are its five points. Letters with a
    /// descender have up to nine rows.
    /// </summary>
    private const string Letters =
        "AEHHVHHH BUHHUHHU CEHGGGHE DUHHHHHU EVGGUGGV FVGGUGGG GEHGNHHF HHHHVHHH IE44444E J72222IC KHIKOKIH LGGGGGGV MHRLLHHH NHPLJHHH OEHHHHHE PUHHUGGG "
        + "QEHHHLID RUHHUKIH SFGGE11U TV444444 UHHHHHHE VHHHHHA4 WHHHLLRH XHHA4AHH YHHA4444 ZV1248GV "
        + "a00E1FHF bGGUHHHU c00EGGHE d11FHHHF e00EHVGE f698S888 g00FHHHF1E hGGMPHHH i40C444E j2062222IC kGGIKOKI lC44444E m00QLLLL n00MPHHH o00EHHHE "
        + "p00UHHHUGG q00FHHHF11 r00MPGGG s00FGE1U t88S8896 u00HHHJD v00HHHA4 w00HHLLA x00HA4AH y00HHHHF1E z00V248V "
        + "0EHJLPHE 14C4444E 2EH1248V 3V2421HE 426AIV22 5VGU11HE 668GUHHE 7V124888 8EHHEHHE 9EHHF12C "
        + "-000E000 _000000V .00000CC ,00000C48 /11248GG (2488842 )8422248 &CIK8LID '4480000 +044V440 =00V0V00 :0CC0CC0 ?EH12404 "
        + "!4444404 \"AA00000 ;0CC0C48 <248G842 >8421248";

    private static readonly Dictionary<char, int[]> _points = Letters
        .Split(' ')
        .ToDictionary(
            letter => letter[0],
            letter => letter[1..].Select(row => row <= '9' ? row - '0' : row - 'A' + 10).ToArray()
        );

    private readonly string[] _names;

    public RowNames(IEnumerable<string> names, int mostLetters = MaxLetters) =>
        _names = [.. names.Select(name => Plain(name, mostLetters))];

    public int Count => _names.Length;

    /// <summary>Width in pixels of the area for names at the left of the picture.</summary>
    public int Width => _names.Length == 0 ? 0 : Margin + (_names.Max(name => name.Length) * Advance);

    /// <summary>Draws all names, one below the other.</summary>
    public void Write(SKBitmap bitmap, int left, int top)
    {
        var pixels = bitmap.GetPixelSpan()[(left * bitmap.BytesPerPixel)..];
        for (var line = 0; line < Count; line++)
        {
            var middle = top + (line * LineHeight) + (LineHeight / 2);
            Write(line, pixels, bitmap.RowBytes, bitmap.BytesPerPixel, middle);
        }
    }

    /// <summary>Draws the name of a row.</summary>
    /// <param name="picture">The pixels, in rows of <paramref name="stride"/> bytes.</param>
    /// <param name="middle">The pixel row on which the name is centred.</param>
    public void Write(int row, Span<byte> picture, int stride, int bytesPerPixel, int middle)
    {
        for (var i = 0; i < _names[row].Length; i++)
        {
            if (_points.TryGetValue(_names[row][i], out var points))
            {
                Write(
                    points,
                    picture[(((middle - (Height / 2)) * stride) + ((Margin + (i * Advance)) * bytesPerPixel))..],
                    stride,
                    bytesPerPixel
                );
            }
        }
    }

    private static void Write(int[] points, Span<byte> corner, int stride, int bytesPerPixel)
    {
        for (var y = 0; y < points.Length * Scale; y++)
        {
            for (var x = 0; x < 5 * Scale; x++)
            {
                if ((points[y / Scale] >> (4 - (x / Scale)) & 1) != 0)
                {
                    corner.Slice((y * stride) + (x * bytesPerPixel), Math.Min(bytesPerPixel, 3)).Fill(Ink);
                }
            }
        }
    }

    /// <summary>Returns the label for a condition's row: its name, or its number if the name has letters that the font doesn't have.</summary>
    public static string Label(string name, int number) =>
        name.Any(letter => (char.IsLetter(letter) || char.IsSurrogate(letter)) && !_points.ContainsKey(letter))
            ? $"{number}"
            : name;

    /// <summary>Breaks the names of a row's files into lines, without their folders. If they don't fit, the start is lost, because files differ at their ends.</summary>
    public static IEnumerable<string> Wrap(string paths, int lines) =>
        paths
            .Split(" + ")
            .SelectMany(path => Path.GetFileName(path).Chunk(WrappedLetters))
            .Select(letters => new string(letters))
            .TakeLast(lines);

    /// <summary>Replaces characters that the font doesn't have, and shortens long names.</summary>
    private static string Plain(string name, int mostLetters)
    {
        var plain = string.Concat(
            name.Select(letter => letter == ' ' || _points.ContainsKey(letter) ? letter : Unknown)
        );
        return plain.Length <= mostLetters ? plain : plain[..(mostLetters - 2)] + "..";
    }
}
