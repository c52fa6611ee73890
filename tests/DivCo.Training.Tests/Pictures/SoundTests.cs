using DivCo.Training.Data;
using DivCo.Training.Pictures;
using DivCo.Training.Settings;

namespace DivCo.Training.Tests.Pictures;

public sealed class SoundTests
{
    private static readonly TensorField[] _fields =
    [
        new("mono", [100], IsInteger: false),
        new("stereo", [2, 100], IsInteger: false),
        new("mel", [80, 10], IsInteger: false),
        new("tokens", [100], IsInteger: true),
    ];

    [Fact]
    public void A_plain_rate_applies_to_all_tensors_that_can_be_sounds()
    {
        var rates = Sound.ResolveRates(8000, new Dictionary<string, double>(), _fields, areComplete: true);
        Assert.Equal(["mono", "stereo"], rates.Keys.Order());
    }

    [Fact]
    public void All_errors_of_named_rates_come_at_once()
    {
        Dictionary<string, double> named = new()
        {
            ["mono"] = 22.05,
            ["mel"] = 8000,
            ["tokens"] = 8000,
            ["wav"] = 8000,
        };
        var error = Assert.Throws<TrainingConfigException>(() =>
            Sound.ResolveRates(null, named, _fields, areComplete: true)
        );
        Assert.Mentions(
            error.Message,
            "sample_rate",
            "22.05",
            "mel",
            "[80, 10]",
            "tokens",
            "integers",
            "'wav'",
            "stereo"
        );
    }

    /// <summary>Each file has two frames: -1 and 0.5 at the left, and 0 at the right.</summary>
    [Theory]
    [InlineData(1, 8, "00 80 C0 80")]
    [InlineData(1, 16, "0080 0000 0040 0000")]
    [InlineData(1, 24, "000080 000000 000040 000000")]
    [InlineData(1, 32, "00000080 00000000 00000040 00000000")]
    [InlineData(3, 32, "000080BF 00000000 0000003F 00000000")]
    [InlineData(3, 64, "000000000000F0BF 0000000000000000 000000000000E03F 0000000000000000")]
    public void Each_depth_of_WAV_is_read_at_full_scale(byte format, byte bits, string frames)
    {
        var data = Convert.FromHexString(frames.Replace(" ", "", StringComparison.Ordinal));
        byte[] header = [format, 0, 2, 0, 0x40, 0x1F, 0, 0, 0, 0, 0, 0, 0, 0, bits, 0];
        byte[] oddChunk = [.. "LIST"u8, 1, 0, 0, 0, 7, 0];
        byte[] start = [.. "RIFF....WAVEfmt "u8, 16, 0, 0, 0, .. header, .. oddChunk];
        byte[] file = [.. start, .. "data"u8, (byte)data.Length, 0, 0, 0, .. data];

        var sound = WavFile.Decode(file);
        Assert.Equal((8000, 2), (sound.Rate, sound.Channels));
        Assert.Equal([-1, 0.5f, 0, 0], sound.Values);
        Assert.Throws<InvalidDataException>(() => WavFile.Decode(file.AsSpan(..^1)));
    }

    [Fact]
    public void A_file_clips_loud_values_and_silences_NaN()
    {
        var file = WavFile.Encode(new(8000, Channels: 1, [7, -7, float.NaN, 0.25f]));
        Assert.Equal("FF7F008000000020", Convert.ToHexString(file.AsSpan(44)));
    }

    [Theory]
    [InlineData(1000, 95)]
    [InlineData(3000, 31)]
    public void A_spectrogram_is_brightest_at_the_frequency_of_a_tone(int hertz, int row)
    {
        float[] tone = [.. Enumerable.Range(0, 8000).Select(time => (float)Math.Sin(Math.Tau * hertz * time / 8000))];
        var view = Spectrogram.Draw(new(8000, Channels: 1, tone));
        var green = view.Values[view.Size.Pixels..];
        var column = Enumerable.Range(0, Spectrogram.Bands).Select(y => green[(y * Spectrogram.Width) + 100]).ToList();
        Assert.Equal(row, column.IndexOf(column.Max()));
        Assert.Equal(1, column.Max(), tolerance: 0.01);
    }
}
