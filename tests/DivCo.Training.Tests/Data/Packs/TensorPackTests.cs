using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Data.Packs;
using DivCo.Training.Settings;

namespace DivCo.Training.Tests.Data.Packs;

/// <summary>Packs of named tensors, from <c>divco.write_tensor_pack</c> to the batches of a step.</summary>
public sealed class TensorPackTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public TensorPackTests() => TestPython.Require("numpy");

    private DatasetRequest Request =>
        new("image-folder", Split.Train, 0, 0, null) { Path = _folder.Path, Kind = DatasetKind.Tensors };

    public void Dispose() => _folder.Dispose();

    [Fact]
    public void Each_type_arrives_with_its_values()
    {
        var source = Write(
            """
            row = {name: np.array([np.iinfo(name).min, np.iinfo(name).max], name) for name in "uint8 int8 uint16 int16 int32".split()}
            row |= {"half": np.float16([0.5, -3]), "double": 0.25, "long": -2**52 - 1, "truth": True, "swapped": np.array([258], ">i2")}
            divco.write_tensor_pack("train.pack", [row | {"scaled": np.uint8([0, 150, 255])}], range={"scaled": (0, 200)})
            """
        );
        Dictionary<string, double[]> expected = new()
        {
            ["double"] = [0.25],
            ["half"] = [0.5, -3],
            ["int16"] = [short.MinValue, short.MaxValue],
            ["int32"] = [int.MinValue, int.MaxValue],
            ["int8"] = [-128, 127],
            ["long"] = [-(1L << 52) - 1],
            ["scaled"] = [-1, 0.5, 1],
            ["swapped"] = [258],
            ["truth"] = [1],
            ["uint16"] = [0, 65535],
            ["uint8"] = [0, 255],
        };
        Assert.Equal(expected, BatchValues.ReadRow(source, 0));
        Assert.Equal(["double", "half", "scaled"], source.Fields.Where(one => !one.IsInteger).Select(one => one.Name));
        Assert.Empty(source.Fields[0].Shape);
    }

    [Fact]
    public void A_waveform_and_its_spectrogram_are_cropped_at_the_same_time_and_at_every_time()
    {
        var source = Write(
            """
            rows = [{"wave": np.arange(n)[None], "mel": np.arange(n // 4 + 1)[:, None] + [0, 100], "n": n} for n in (12, 18, 23, 28)]
            divco.write_tensor_pack("train.pack", rows, crop={"wave": 12, "mel": (3, None)})
            """
        );
        var rows = BatchValues.Draw(source, steps: 40);
        Assert.All(rows, row =>
        {
            var frame = row["mel"][0];
            Assert.Equal([0, 100, 1, 101, 2, 102], row["mel"].Select(value => value - frame));
            Assert.Equal(Enumerable.Range(0, 12).Select(i => (4 * frame) + i), row["wave"]);
        });
        Assert.Equal(1 + 2 + 3 + 5, rows.DistinctBy(row => (row["n"][0], row["mel"][0])).Count());
        Assert.Equal(8, BatchValues.ReadRow(source, 3)["wave"][0]);
    }

    [Fact]
    public void Volumes_of_two_scales_are_cropped_and_mirrored_together_on_any_number_of_shards()
    {
        var source = Write(
            """
            small = np.tensordot([100, 10, 1], np.indices((3, 3, 3)), 1)
            large = small.repeat(2, 0).repeat(3, 2)[None].astype(np.float32)
            crop = {"small": (2, 2, 2), "large": (4, 2, 6)}
            divco.write_tensor_pack("train.pack", [(small, large)] * 4, names=list(crop), crop=crop, mirror=dict.fromkeys(crop, (-3, -1)))
            """
        );
        var rows = BatchValues.Draw(source, steps: 80);
        Assert.All(rows, row =>
        {
            var enlarged = Enumerable.Range(0, 48).Select(i => row["small"][(i / 24 * 4) + (i % 12 / 3)]);
            Assert.Equal(enlarged, row["large"]);
            Assert.Equal(10, row["small"][2] - row["small"][0]);
        });
        Assert.Equal(8 * 4, rows.DistinctBy(row => string.Join(' ', row["small"])).Count());
        Assert.Equal(rows, BatchValues.Draw(source, steps: 80, shards: 4));
        Assert.Equal([111, 112, 121, 122, 211, 212, 221, 222], BatchValues.ReadRow(source, 0)["small"]);
    }

    [Fact]
    public void Streams_are_independent_and_held_out_rows_never_train()
    {
        var source = Write(
            """divco.write_tensor_pack(".", range(5), independent=[[(i, -i) for i in range(10)]], names=["a", "b", "c"], held_out=2)"""
        );
        var rows = BatchValues.Draw(source, steps: 60);
        Assert.All(rows, row => Assert.Equal(0, row["b"][0] + row["c"][0]));
        Assert.Equal(3 * 8, rows.DistinctBy(row => (row["a"][0], row["b"][0])).Count());

        var test = BatchSource.For(DatasetCatalog.Open(Request with { Split = Split.Test }));
        var all = rows.Take(8).Concat(Enumerable.Range(0, test.Count).Select(i => BatchValues.ReadRow(test, i)));
        Assert.Equal(Enumerable.Range(0, 10), all.Select(row => (int)row["b"][0]).Order());
        Assert.Throws<TrainingConfigException>(() => BatchValues.Draw(test, steps: 1));
    }

    [Fact]
    public void An_upload_gives_the_same_rows_and_identity()
    {
        var source = Write(
            """divco.write_tensor_pack(".", np.arange(60).reshape(6, 10), crop={"image": 3}, held_out=1)"""
        );
        var (list, packs) = UploadedImages.Prepare([Request]);
        Assert.Equal(2, packs.Count);
        foreach (var (sha256, path) in packs)
        {
            using var file = File.OpenRead(path);
            Assert.Equal(sha256, $"{PackIndex.Verify(file).Sha256}");
            File.Copy(path, _folder.File($"{sha256}.pack"));
        }

        File.WriteAllBytes(_folder.File("sent.images"), list);
        var sent = DatasetCatalog.Open(Request with { Path = _folder.File("sent.images") });
        Assert.Equal(DatasetCatalog.Open(Request).PixelsSha256, sent.PixelsSha256);
        Assert.Equal(BatchValues.Draw(source, steps: 3), BatchValues.Draw(BatchSource.For(sent), steps: 3));
    }

    [Fact]
    public void Damage_invalid_values_and_packs_that_do_not_fit_are_refused()
    {
        var source = Write(
            """
            divco.write_tensor_pack("train.pack", [{"x": [1.0, 2.0]}] * 2)
            with open("train.pack", "r+b") as file:
                file.seek(9)
                file.write(b"?")
            divco.write_tensor_pack("test.pack", [{"x": [1.0, 2.0, 3.0]}])
            divco.packs._tensors.check_floats = lambda name, array: array
            divco.write_tensor_pack("nan.pack", [{"x": np.float16([np.nan, 0, 0])}], crop={"x": 1})
            """
        );
        Assert.Mentions(Assert.Throws<DatasetException>(() => BatchValues.ReadRow(source, 1)).Message, "sample 1");
        Assert.Mentions(Refuse(Request), "train.pack", "sample 1");
        Assert.Mentions(Refuse(Request with { Split = Split.Test }), "test.pack", "x [3]", "x [2]");
        Assert.Mentions(Refuse(Request with { Path = _folder.File("nan.pack") }), "sample 0", "NaN");
        Assert.Mentions(Refuse(Request with { Kind = DatasetKind.ImagePairs }), "task tensors");

        static string Refuse(DatasetRequest request) =>
            Assert.Throws<DatasetException>(() => FolderReport.Open(request, withPixels: true)).Message;
    }

    [Fact]
    public void The_writer_names_what_it_refuses_and_leaves_the_old_packs() =>
        Write(
            """
            import pathlib
            row = {"x": np.zeros(8), "y": np.zeros((2, 16))}
            divco.write_tensor_pack(".", [row] * 3, held_out=1)
            read = lambda: {path: path.read_bytes() for path in pathlib.Path().glob("*pack*")}
            old = read()
            for named, rows, options in [
                ("x of row 1 has shape [9]", [row, row | {"x": np.zeros(9)}], {}),
                ("x of row 1 has type int64", [row, row | {"x": np.arange(8)}], {}),
                ("NaN", [row, row | {"x": np.full(8, np.inf)}], {}),
                ("row 1", [row, {"x": row["x"]}], {}),
                ("complex", [{"x": 1j}], {}),
                ("'step'", [{"step": 1}], {}),
                ("names=", [(1, 2, 3)], {}),
                ("names", [(1, 2)], {"names": ["a", "a"]}),
                ("'z'", [row], {"crop": {"z": 4}}),
                ("crop [9]", [row], {"crop": {"x": 9}}),
                ("proportion", [row], {"crop": {"x": 2, "y": 8}}),
                ("multiples", [row], {"crop": {"x": 4, "y": 7}}),
                ("number of sizes", [row], {"crop": {"x": 4, "y": (2, 8)}}),
                ("mirror['x']", [row], {"mirror": {"x": 1}}),
                ("range['x']", [row], {"range": {"x": (1, 1)}}),
                ("different names", [row], {"independent": [[row]]}),
                ("len()", iter([row]), {}),
                ("held out", [row], {}),
                ("0 rows", [], {}),
            ]:
                try:
                    divco.write_tensor_pack(".", rows, held_out=1, **options)
                    raise AssertionError(f"accepted: {named}")
                except ValueError as error:
                    assert named in str(error), (named, error)
                assert read() == old
            """
        );

    [Fact]
    public void Rows_keep_their_names_or_their_numbers_in_the_source()
    {
        Write(
            """
            clips = [{"wave": [number, 0.5], "file": f"take-{number}.wav"} for number in range(3)]
            divco.write_tensor_pack(".", clips, independent=[[{"other": number} for number in range(3)]], held_out=1)
            divco.write_pack("images.pack", np.zeros((2, 4, 4), "uint8"), row_names=["first.tif", "sec\nond.tif"])
            """
        );
        var rows = DatasetCatalog.Open(Request);
        Assert.Equal(("take-2.wav", "row 1"), (rows.NameRow(0, 1), rows.NameRow(1, 0)));
        var images = new DatasetRequest("image-folder", Split.Train, 4, 1, DataRoot: null)
        {
            Path = _folder.File("images.pack"),
        };
        Assert.Equal(@"sec\nond.tif", DatasetCatalog.Open(images).NameRow(0, 1));
    }

    [Theory]
    [InlineData(2, false)]
    [InlineData(180, true)]
    public void Rows_that_are_much_longer_than_their_crop_get_a_warning(int seconds, bool hasWarning)
    {
        Write(
            $$"""divco.write_tensor_pack("train.pack", [{"wave": np.zeros(16000 * {{seconds}})}], crop={"wave": 8192})"""
        );
        Assert.Equal(hasWarning, DataSurvey.FindLongRows(DatasetCatalog.Open(Request)) is not null);
    }

    private BatchSource Write(string code)
    {
        TestPython.Run(_folder.Path, $"import divco, numpy as np\n{code}");
        return BatchSource.For(DatasetCatalog.Open(Request));
    }
}
