using DivCo.Images;
using DivCo.Images.Folders;

namespace DivCo.Training.Tests.Data.Folders;

public sealed class BicubicResizeTests
{
    /// <summary>The expected values come from Pillow 9.4, which resized the same pixels with Image.resize((5, 5), BICUBIC).</summary>
    [Fact]
    public void Levels_are_those_of_the_Python_imaging_library() =>
        Assert.Equal(
            [
                42,
                120,
                157,
                150,
                163,
                146,
                123,
                129,
                166,
                164,
                111,
                43,
                91,
                156,
                124,
                161,
                125,
                151,
                162,
                144,
                138,
                148,
                129,
                146,
                124,
            ],
            Resize(Picture(13, 9), 5)
        );

    [Theory]
    [InlineData(13, 9, 16)]
    [InlineData(40, 23, 32)]
    [InlineData(7, 64, 9)]
    public void Levels_are_those_of_the_formula_in_float64(int width, int height, int size)
    {
        var picture = Picture(width, height);
        var expected = Formula(picture, size);
        var found = Resize(picture, size);
        for (var i = 0; i < expected.Length; i++)
        {
            Assert.InRange(Math.Abs(expected[i] - found[i]), 0, 1.01); // rounding after the first pass can change a level by 1
        }
    }

    /// <summary>The sizes cover every way in which rows and weights can end within a vector.</summary>
    [Fact]
    public void Every_bit_is_that_of_Pillow()
    {
        TestPython.Require("PIL");
        using var folder = new TemporaryFolder();
        (int Width, int Height, int Size)[] cases =
        [
            (1, 1, 32),
            (33, 31, 33),
            (100, 7, 31),
            (384, 384, 256),
            (999, 640, 65),
            (16, 900, 9),
        ];
        foreach (var (width, height, size) in cases)
        {
            File.WriteAllBytes(folder.File($"{width}-{height}-{size}"), Picture(width, height).Levels.ToArray());
        }

        TestPython.Run(
            folder.Path,
            """
            import pathlib, PIL.Image
            for path in list(pathlib.Path().glob("*-*")):
                width, height, size = map(int, path.name.split("-"))
                image = PIL.Image.frombytes("L", (width, height), path.read_bytes())
                path.write_bytes(image.resize((size, size), PIL.Image.BICUBIC).tobytes())
            """
        );
        Assert.All(cases, one =>
            Assert.Equal(
                File.ReadAllBytes(folder.File($"{one.Width}-{one.Height}-{one.Size}")),
                Resize(Picture(one.Width, one.Height), one.Size)
            )
        );
    }

    [Fact]
    public void A_flat_picture_stays_flat_and_a_square_of_the_size_stays_itself()
    {
        Assert.All(Resize(new Pixels(17, 31, 3, [.. Enumerable.Repeat((byte)200, 17 * 31 * 3)]), 24), level =>
            Assert.Equal(200, level)
        );
        var square = new Pixels(8, 8, 1, [.. Picture(8, 8).Levels]);
        Assert.Equal(square.Levels.ToArray(), Resize(square, 8));
    }

    [Fact]
    public void Rectangles_are_resized_as_by_Pillow()
    {
        TestPython.Require("PIL", "numpy");
        using var folder = new TemporaryFolder();
        var image = Picture(100, 37);
        File.WriteAllBytes(folder.File("given"), image.Levels.AsSpan());
        File.WriteAllBytes(folder.File("resized"), BicubicResize.Apply(image, new(50, 31)).Levels.AsSpan());

        TestPython.Run(
            folder.Path,
            """
            import numpy as np, PIL.Image
            image = PIL.Image.fromarray(np.fromfile("given", "uint8").reshape(37, 100))
            expected = np.asarray(image.resize((31, 50), PIL.Image.BICUBIC))
            assert (np.fromfile("resized", "uint8").reshape(50, 31) == expected).all()
            """
        );
    }

    private static byte[] Resize(Pixels image, int size) => [.. BicubicResize.Apply(image, size).Levels];

    private static Pixels Picture(int width, int height) =>
        new(
            width,
            height,
            1,
            [
                .. from y in Enumerable.Range(0, height)
                from x in Enumerable.Range(0, width)
                select (byte)((x * x * 7) + (y * 31) + (x * y % 5 * 40)),
            ]
        );

    private static double[] Formula(Pixels picture, int size)
    {
        var rows = new double[picture.Height, size];
        for (var y = 0; y < picture.Height; y++)
        {
            for (var x = 0; x < size; x++)
            {
                rows[y, x] = Clip(At(picture.Width, size, x, i => picture.Levels[(y * picture.Width) + i]));
            }
        }

        return
        [
            .. from y in Enumerable.Range(0, size)
            from x in Enumerable.Range(0, size)
            select Clip(At(picture.Height, size, y, i => rows[i, x])),
        ];
    }

    private static double At(int source, int size, int place, Func<int, double> value)
    {
        var scale = (double)source / size;
        var stretch = Math.Max(1, (double)source / size);
        var sum = 0.0;
        var weights = 0.0;
        for (var i = 0; i < source; i++)
        {
            var d = Math.Abs((i + 0.5 - ((place + 0.5) * scale)) / stretch);
            var weight =
                d < 1 ? (1.5 * d * d * d) - (2.5 * d * d) + 1
                : d < 2 ? (-0.5 * d * d * d) + (2.5 * d * d) - (4 * d) + 2
                : 0;
            sum = sum + (weight * value(i));
            weights = weights + weight;
        }

        return sum / weights;
    }

    private static double Clip(double level) => Math.Clamp(level, 0, 255);
}
