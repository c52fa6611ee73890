using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Hardware;
using DivCo.Training.Pictures;
using DivCo.Training.Sampling;
using DivCo.Training.Settings;
using DivCo.Training.Tests.Gan.Paired;

namespace DivCo.Training.Tests.Data.Packs;

/// <summary>Packs that <c>divco.write_pack</c> writes.</summary>
public sealed class PythonPackTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public PythonPackTests() => TestPython.Require("numpy");

    public void Dispose() => _folder.Dispose();

    /// <summary>The values go the whole way: from the pack to the networks' floats, and from those into the file that generate writes.</summary>
    [Fact]
    public void A_pack_of_16_bit_images_gives_back_exactly_the_values_that_went_in()
    {
        const string Arrays = """
            import divco, numpy as np
            every = np.random.default_rng(0).permutation(65536).reshape(8, 64, 128)
            arrays = {
                "uint16": (every.astype(">u2"), None),
                "int16": ((every - 32768).astype(np.int16), None),
                "window": ((every % 4096 - 1024).astype(np.int16), (-1024, 3071)),
                "float32": ((every / 32768 - 1).astype(np.float32), None),
            }

            """;
        TestPython.Run(
            _folder.Path,
            Arrays
                + """for name, (array, limits) in arrays.items(): divco.write_pack(f"{name}.pack", [array], range=limits)"""
        );
        foreach (var name in (string[])["uint16", "int16", "window", "float32"])
        {
            var images = (LabelledImages)
                DatasetCatalog.Open(Request(name, channels: 8) with { ImageSize = new(64, 128) });
            var values = new float[images.ImageLength];
            images.CopyImage(0, values);
            Assert.Equal((-1, 1), (values.Min(), MathF.Round(values.Max(), 3)));
            var (ending, bytes) = ResultFile.Encode(
                Pixels.FromValues(values, images.ImageSize, images.Preparation!.Format!)
            );
            File.WriteAllBytes(_folder.File(name + ending), bytes);
        }

        TestPython.Run(
            _folder.Path,
            Arrays
                + """
                for name, (array, _) in arrays.items():
                    back = np.load(f"{name}.npy")
                    assert back.dtype.name == array.dtype.name and np.array_equal(back, array), name
                """
        );
    }

    [Fact]
    public void Classes_pairs_and_domains_are_read_as_they_were_given()
    {
        TestPython.Run(
            _folder.Path,
            """
            import divco, numpy as np
            photos = [np.full((6 + i, 8, 3), [0, 255, 51 * i], np.uint8) for i in range(3)]
            divco.write_pack("classes.pack", iter(photos), classes=np.array([10, 2, 10]), channels_last=True)
            divco.write_pack("domains.pack", photos, domains=["winter", "summer", "winter"], channels_last=True)
            maps = [np.full((6 + i, 8), label) for i, label in enumerate([300, 0, 5])]
            scans = [np.full((6 + i, 8), i / 2) for i in range(3)]
            divco.write_pack("pairs.pack", scans, range=(0, 1), inputs=maps, input_label_map=[0, 5, 300])
            """
        );
        var classes = (LabelledImages)DatasetCatalog.Open(Request("classes", channels: 3));
        var input = new float[3 * 16];
        var target = new float[16];
        classes.CopyImage(2, input);
        Assert.Equal(["2", "10"], classes.ClassNames);
        Assert.Equal([1, 0, 1], Enumerable.Range(0, 3).Select(classes.Label));
        Assert.Equal([-1, 1, -0.2f], input.Distinct());

        var domains = (ImageDomains)DatasetCatalog.Open(Request("domains", 3) with { Kind = DatasetKind.ImageDomains });
        Assert.Equal(("summer", 1, 2), (domains.DomainNames[0], domains.CountA, domains.CountB));
        Assert.Equal(
            ["0000", "0002"],
            InputImages
                .Find([_folder.File("domains.pack")], BatchRunner.Inline, side: 1)
                .Images.Select(image => image.Name)
        );

        var request = Request("pairs", 1) with { Kind = DatasetKind.ImagePairs, InputChannels = 3 };
        ((ImagePairs)DatasetCatalog.Open(request)).CopyPair(2, Augmentation.None, input, target);
        Assert.Equal([-1, 1, -1], input.Chunk(16).Select(channel => channel.Distinct().Single()));
        Assert.Equal([1], target.Distinct());
        var wider = request with { Format = new(1, PixelFormat.Bytes, [0, 4]) };
        ((ImagePairs)DatasetCatalog.Open(wider)).CopyPair(2, Augmentation.None, input, target);
        Assert.Equal([-0.5f], target.Distinct());

        // A model that was trained on files has its labels in another order.
        var first = InputImages.Find([_folder.File("pairs.pack")], BatchRunner.Inline).Images[0];
        var ofModel = new PixelFormat(1, PixelFormat.Bytes, Labels: ["300", "5", "0"]);
        Assert.Equal(
            [0],
            InputImages.Read(first, ofModel, PairedTrials.Config(), isScaled: false).ToNumbers().Distinct()
        );
    }

    [Fact]
    public void A_refusal_names_the_array_and_leaves_the_old_pack() =>
        TestPython.Run(
            _folder.Path,
            """
            import divco, os, pathlib, numpy as np
            good = np.zeros((8, 8), np.uint16)
            divco.write_pack("out/x.pack", [good])
            old = pathlib.Path("out/x.pack").read_bytes()
            for named, images, options in [
                ("images[1]", [good, good.astype(np.uint8)], {}),
                ("int64", [good.astype(np.int64)], {}),
                ("images[1]", [good / 1, good * np.nan], {}),
                ("channels_last", [np.zeros((8, 8, 3), np.uint8)], {}),
                ("[8]", good, {}),
                ("0 arrays", [], {}),
                ("Dataset", [{"x": good}], {}),
                ("[9]", [good + 9], {"label_map": [0, 1]}),
                ("label_map", [good], {"label_map": [0, -1]}),
                ("range", [good], {"range": (5, 5)}),
                ("inputs ends after 1", [good, good], {"inputs": [good]}),
                ("[8, 4]", [good], {"inputs": [good[:, :4]]}),
                ("attributes", [good], {"attributes": [[1, 2]], "names": ["age"]}),
                ("cat", [good], {"classes": ["cat"], "names": ["dog"]}),
                ("two", [good], {"domains": ["A"]}),
                ("inputs and classes", [good], {"inputs": [good], "classes": [0]}),
            ]:
                try:
                    divco.write_pack("out/x.pack", images, **options)
                    raise AssertionError(f"accepted: {named}")
                except ValueError as error:
                    assert named in str(error), (named, error)
                assert os.listdir("out") == ["x.pack"] and pathlib.Path("out/x.pack").read_bytes() == old
            """
        );

    [Fact]
    public void The_code_of_the_guide_writes_packs_that_train()
    {
        var guide = File.ReadAllText(Path.Combine(AppContext.BaseDirectory, "images.md"));
        TestPython.Run(_folder.Path, guide.Split("```python\n")[1].Split("```")[0]);
        var request = Request("", 3) with
        {
            Path = _folder.File("organs"),
            Kind = DatasetKind.ImagePairs,
            InputChannels = 1,
        };
        Assert.Equal(40, FolderReport.Open(request, withPixels: true).Report.Count);
    }

    [Fact]
    public void Results_are_named_after_files_that_begin_like_a_row_without_a_name()
    {
        TestPython.Run(
            _folder.Path,
            """
            import divco, numpy as np
            divco.write_pack("boats.pack", np.zeros((2, 4, 4), "uint8"), row_names=["row boat.tif", "ferry.tif"])
            """
        );
        var rows = new DataRows(DatasetCatalog.Open(Request("boats", 1)));
        Assert.EndsWith("boat", rows.NameResults([0, 1])[0], StringComparison.Ordinal);
    }

    [Fact]
    public void Rows_keep_their_names_on_one_line()
    {
        TestPython.Run(
            _folder.Path,
            """
            import divco, numpy as np
            divco.write_pack("named.pack", np.zeros((2, 4, 4), "uint8"), row_names=["first.tif", "sec\nond.tif"])
            """
        );
        Assert.Equal(@"sec\nond.tif", DatasetCatalog.Open(Request("named", 1)).NameRow(0, 1));
    }

    [Theory]
    [InlineData(256, false)]
    [InlineData(2048, true)]
    public void Images_that_are_much_larger_than_the_model_get_a_warning(int side, bool hasWarning)
    {
        TestPython.Run(
            _folder.Path,
            $"""
            import divco, numpy as np
            divco.write_pack("large.pack", np.zeros((1, {side}, {side}), "uint8"))
            """
        );
        Assert.Equal(hasWarning, DataSurvey.FindLongRows(DatasetCatalog.Open(Request("large", 1))) is not null);
    }

    private DatasetRequest Request(string name, int channels) =>
        new("image-folder", Split.Train, 4, channels, null) { Path = _folder.File($"{name}.pack") };
}
