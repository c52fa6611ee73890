using System.Numerics;
using DivCo.Protocol;
using MathNet.Numerics.IntegralTransforms;

namespace DivCo.Training.Pictures;

/// <summary>Draws a sound as a spectrogram above its waveform. All sounds have the same scale, so a quiet one looks quiet.</summary>
internal static class Spectrogram
{
    /// <summary>Rows of the spectrogram, from half the sample rate at the top to 0 Hz, in equal steps.</summary>
    public const int Bands = 128;

    public const int Width = 320;

    private const int WaveHeight = 32;
    private const int Window = 4 * Bands;
    private const double Decibels = 90; // from black to a sine wave at full scale

    /// <summary>The colours from silent to loud, in [-1, 1].</summary>
    private static readonly Vector3[] _colours =
    [
        new(-1, -1, -1),
        new(-0.5f, -0.9f, 0),
        new(0.5f, -0.6f, -0.1f),
        new(1, 0.2f, -0.7f),
        new(1, 1, 0.7f),
    ];

    private static readonly double[] _hann = MathNet.Numerics.Window.HannPeriodic(Window);

    /// <summary>Returns an image in [-1, 1]. The spectrogram shows the loudest channel.</summary>
    public static TensorView Draw(Sound sound)
    {
        var size = new ImageSize(Bands + WaveHeight, Width);
        var pixels = new float[3 * size.Pixels];
        for (var x = 0; x < Width; x++)
        {
            foreach (var (band, amplitude) in MeasureColumn(sound, x).Index())
            {
                var colour = ChooseColour(amplitude);
                var pixel = ((Bands - 1 - band) * Width) + x;
                pixels[pixel] = colour.X;
                pixels[size.Pixels + pixel] = colour.Y;
                pixels[(2 * size.Pixels) + pixel] = colour.Z;
            }
        }

        var curves = TensorView.CreateCurves(sound.Values, sound.Channels).Draw(new(WaveHeight, Width), (-1, 1));
        foreach (var (colour, plane) in curves.Chunk(WaveHeight * Width).Index())
        {
            plane.CopyTo(pixels, (colour * size.Pixels) + (Bands * Width));
        }

        return new(ViewKind.Sound, Channels: 3, size, pixels);
    }

    /// <summary>Returns the largest amplitude of each band in a column's time. Its windows overlap, so they miss no click.</summary>
    private static double[] MeasureColumn(Sound sound, int x)
    {
        var amplitudes = new double[Bands];
        var spectrum = new Complex[Window];
        var start = (int)((long)x * sound.Length / Width);
        var end = (int)((x + 1L) * sound.Length / Width);
        for (var channel = 0; channel < sound.Channels; channel++)
        {
            var values = sound.Values.AsSpan(channel * sound.Length, sound.Length);
            for (var middle = start; middle <= end; middle += Window / 2)
            {
                // A window beyond an end of the clip would show that end as a click.
                var first = Math.Clamp(middle - (Window / 2), 0, Math.Max(0, values.Length - Window));
                for (var i = 0; i < Window; i++)
                {
                    var time = first + i;
                    var isHeard = time < values.Length && !float.IsNaN(values[time]);
                    spectrum[i] = isHeard ? _hann[i] * Math.Clamp(values[time], -1, 1) : 0;
                }

                Fourier.Forward(spectrum, FourierOptions.NoScaling);
                for (var bin = 0; bin < 2 * Bands; bin++)
                {
                    amplitudes[bin / 2] = Math.Max(amplitudes[bin / 2], spectrum[bin].Magnitude * 4 / Window);
                }
            }
        }

        return amplitudes;
    }

    private static Vector3 ChooseColour(double amplitude)
    {
        var place = Math.Clamp(1 + (20 * Math.Log10(amplitude) / Decibels), 0, 1) * (_colours.Length - 1);
        var lower = Math.Min((int)place, _colours.Length - 2);
        return Vector3.Lerp(_colours[lower], _colours[lower + 1], (float)(place - lower));
    }
}
