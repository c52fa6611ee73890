using System.Text;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Settings;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>Labels from tables, in the forms in which people have them.</summary>
public sealed class LabelTableTests : IDisposable
{
    private static readonly string[] _files = ["00000/a.png", "00000/b.png", "00001/c.png"];

    private readonly ImageTree _tree = new();

    public LabelTableTests()
    {
        foreach (var (seed, file) in _files.Index())
        {
            _tree.Add(file, seed, 4, 4, grey: true);
        }
    }

    public void Dispose() => _tree.Dispose();

    /// <summary>Writes and opens grey images of 32 x 32 with four attributes. Training and test images have different combinations.</summary>
    internal static LabelledImages OpenAttributes(ImageTree tree, Split split = Split.Train)
    {
        var table = new StringBuilder("file,big,dark,round,age\n");
        for (var i = 0; i < 36; i++)
        {
            tree.Add($"{(i < 24 ? "train" : "test")}/{i}.png", i, 4, 4, grey: true);
            table.Append($"{i}.png,{(i % 4 == 0 ? 1 : 0)},{i % 2},1,{(i < 20 ? 0.5 : i / 64.0)}\n");
        }

        tree.Add("labels.csv", Encoding.UTF8.GetBytes($"{table}"));
        var request = tree.Request(DatasetKind.LabelledImages, 32, split, channels: 1);
        return (LabelledImages)DatasetCatalog.Open(request with { Labels = new("labels.csv") });
    }

    [Theory]
    [InlineData("t.csv", "file,kind\n00000/a.png,dog\n00000/b.png,cat\n00001/c.png,dog", "dog|cat|dog")]
    [InlineData(
        "t.csv",
        "\uFEFFkind;file\r\n\"a; \"\"b\"\"\";c.png\r\nT-shirt/top;a.png\r\n;\r\n\r\nx,y;b.png\r\n",
        "T-shirt/top|x,y|a; \"b\""
    )]
    [InlineData("t.tsv", "a\t10\nb\t2\nc\t10\n", "10|2|10")]
    [InlineData("t.csv", "a.png, 1\nb.png, 0\nc.png, 1\n", "1|0|1")]
    [InlineData(
        "t.csv",
        ",path,Label,size\n0,C:\\x\\00000\\a.png,p,1\n1,/old/00000/b.png,q,2\n2,./00001/c.png,p,3",
        "p|q|p"
    )]
    [InlineData(
        "dataset.json",
        """{"labels": [["00000/a.png", 1], ["00000/b.png", 0], ["00001/c.png", 1]]}""",
        "1|0|1"
    )]
    [InlineData(
        "dataset.json",
        """{"labels": [["00000/a.png", [1, 0.5]], ["00000/b.png", [0, 0]], ["00001/c.png", [0, 1]]]}""",
        "a0,a1=0.5|none|a1"
    )]
    [InlineData("t.csv", "id,Male,Young\na.png,-1,1\nb.png,1,1\nc.png,-1,-1", "Young|Male,Young|none")]
    [InlineData(
        "list_attr_celeba.txt",
        "3\r\nMale Young \r\na.png -1  1\r\nb.png  1  1\r\nc.png -1 -1\r\n",
        "Young|Male,Young|none"
    )]
    [InlineData("t.csv", "id;x;y\na;-1;0,25\nb;True;false\nc;0;1e1", "x=-1,y=0.25|x|y=10")]
    [InlineData("t.csv", "# id,age\na,0.5\nb,1\nc,0", "age=0.5|age|none")]
    public void Each_image_gets_the_label_of_its_row(string name, string table, string expected)
    {
        _tree.Add(name, Encoding.UTF8.GetBytes(table));
        Assert.Equal(new LabelSource(name), FolderGuess.Create(_tree.Root).Labels);
        var (images, report) = FolderReport.Open(Request(new(name)));
        Assert.Equal(expected, LabelsOf((LabelledImages)images));
        Assert.Empty(report.LeftOut);
    }

    [Fact]
    public void Columns_can_be_chosen_and_a_table_can_be_UTF_16()
    {
        const string Table = "lesion,image,dx,age,sex\n7,a,nv,0.3,1\n7,b,mel,0.5,0\n8,c,nv,0.1,0";
        _tree.Add("t.csv", [.. Encoding.Unicode.Preamble, .. Encoding.Unicode.GetBytes(Table)]);
        Assert.Equal("nv|mel|nv", LabelsOf(Open(new("t.csv", ClassColumn: "dx"))));
        Assert.Equal("sex,age=0.3|age=0.5|age=0.1", LabelsOf(Open(new("t.csv", Attributes: "sex,age"))));
        Assert.NotNull(FolderGuess.Create(_tree.Root).Labels!.ClassColumn);
    }

    [Theory]
    [InlineData("file,dx,age\na,x,1", null, "dx, age", "dataset.class_column", "dataset.attributes")]
    [InlineData("file,Male,age\na,1,1", "Mael", "'Mael'", "Male?")]
    [InlineData("file,Male,age\na,1,1\nb,1,", "age", "''", "age", "b.png")]
    [InlineData("file,Male,age\na,1,NaN", "age", "'NaN'")]
    [InlineData("file,x=1,y\na,1,1", null, "'x=1'")]
    [InlineData("file,x,x\na,1,0", null, "'x'", "once")]
    [InlineData("file,kind\na,cat\na,dog", null, "a.png")]
    [InlineData("file,kind\na,cat\nb,big,dog", null, "2", "3", "b big dog")]
    [InlineData("file,kind\na,\"cat\"x\nb,dog", null, "row")]
    [InlineData("file,kind\nx.png,cat", null, "names images")]
    [InlineData("file,kind\na,K\u00E4fer", null, "UTF-8")]
    public void A_table_that_is_unclear_is_refused(string table, string? attributes, params string[] values)
    {
        _tree.Add("t.csv", Encoding.Latin1.GetBytes(table));
        var error = Assert.Throws<DatasetException>(() => Open(new("t.csv", Attributes: attributes)));
        Assert.Mentions(error.Message, ["dataset.labels", "t.csv", .. values]);
    }

    [Fact]
    public void A_name_matches_only_the_image_that_it_means()
    {
        _tree.Add("t.csv", "file,kind\n00001/a.png,cat\nb.png,dog"u8.ToArray());
        Assert.Equal(1, Open(new("t.csv")).Count);
        _tree.Add("00001/b.png", 3, 4, 4);
        Assert.Mentions(
            Assert.Throws<DatasetException>(() => Open(new("t.csv"))).Message,
            "00000/b.png",
            "00001/b.png"
        );
    }

    [Fact]
    public void Rows_without_an_image_and_images_without_a_label_are_reported()
    {
        _tree.Add("t.csv", "file,kind\na.png,cat\nb.png,\ngone.png,dog"u8.ToArray());
        Assert.Equivalent(
            new[]
            {
                new
                {
                    Count = 2,
                    What = "image",
                    Examples = _files[1..],
                },
                new
                {
                    Count = 1,
                    What = "row",
                    Examples = (string[])["gone.png"],
                },
            },
            FolderReport
                .Create(Request(new("t.csv")))
                .LeftOut.Select(one => new
                {
                    one.Count,
                    one.What,
                    Examples = one.Examples.ToArray(),
                }),
            strict: true
        );
    }

    [Fact]
    public void Each_split_can_have_its_own_table()
    {
        using var tree = new ImageTree()
            .Add("train/0.png", 0, 4, 4)
            .Add("train/1.png", 1, 4, 4)
            .Add("test/0.png", 2, 4, 4);
        tree.Add("train/metadata.csv", "file_name,label\n0.png,cat\n1.png,dog"u8.ToArray());
        tree.Add("test/metadata.csv", "file_name,label\n0.png,dog"u8.ToArray());
        var test = tree.Request(DatasetKind.LabelledImages, 4, Split.Test) with
        {
            Labels = FolderGuess.Create(tree.Root).Labels,
        };
        Assert.Equal(1, ((LabelledImages)DatasetCatalog.Open(test)).Label(0));

        tree.Add("test/metadata.csv", "file_name,label\n0.png,fox"u8.ToArray());
        Assert.Mentions(Assert.Throws<DatasetException>(() => DatasetCatalog.Open(test)).Message, "fox");
    }

    /// <summary>The order of the files stays the same in all these tables.</summary>
    [Fact]
    public void Other_labels_are_other_data()
    {
        string[] tables =
        [
            "k\na,x\nb,x\nc,y",
            "k\na,x\nb,y\nc,y",
            "k\na,x\nb,y\nc,z",
            "p,q\na,0,1\nb,1,1\nc,1,1",
            "p,q\na,0,1\nb,0,1\nc,1,1",
        ];
        var opened = Array.ConvertAll(tables, table =>
        {
            _tree.Add("t.csv", Encoding.UTF8.GetBytes($"file,{table}"));
            var images = Open(new("t.csv"));
            return (images.Sha256, Labels: LabelsOf(images));
        });
        Assert.Distinct(opened.Select(one => one.Sha256));
        Assert.Distinct(opened.Select(one => one.Labels));
    }

    [Fact]
    public void Storage_folders_become_classes_only_with_a_warning()
    {
        Assert.Mentions(FolderReport.Create(Request(null)).Doubt!, "00000", "dataset.labels: none");
        Assert.Equal((1, 3), (Open(new(LabelSource.None)).Classes, Open(new(LabelSource.None)).Count));

        _tree.Add("dataset.json", """{"labels": null}"""u8.ToArray());
        Assert.Mentions(FolderReport.Create(Request(null)).Doubt!, "dataset.labels: dataset.json");
        Assert.Equal(1, Open(FolderGuess.Create(_tree.Root).Labels).Classes);

        using var pets = new ImageTree()
            .Add("cats/a.png", 0, 4, 4)
            .Add("dogs/b.png", 1, 4, 4)
            .Add("prices.csv", "a b,c\n1,2"u8.ToArray());
        Assert.Null(FolderGuess.Create(pets.Root).Labels);
        Assert.Null(FolderReport.Create(pets.Request(DatasetKind.LabelledImages, 4)).Doubt);
    }

    [Theory]
    [InlineData("labels.csv", "\n\n")]
    [InlineData("labels.csv", " , \n,\n")]
    [InlineData("dataset.json", """{"labels": []}""")]
    [InlineData("dataset.json", """{"labels": [[]]}""")]
    [InlineData("dataset.json", """{"labels": [["a.png", {"b": 1}]]}""")]
    public void A_table_without_labels_is_refused(string name, string text)
    {
        using var tree = new ImageTree().Add("a.png", 0, 4, 4).Add(name, System.Text.Encoding.UTF8.GetBytes(text));
        var request = tree.Request(DatasetKind.LabelledImages, 4) with { Labels = new(name) };
        Assert.Mentions(
            Assert.Throws<DatasetException>(() => DatasetCatalog.Open(request)).Message,
            "dataset.labels",
            name
        );
    }

    /// <summary>Trials are only resumed or reused on data with the same hash. It lists the files in the order of their labels.</summary>
    [Fact]
    public void Numbers_sort_as_numbers_and_their_order_is_part_of_the_hash()
    {
        using var tree = new ImageTree();
        string[] ordered = ["-1", "0.5", "2", "10", "a10", "a2"];
        Array.ForEach(ordered, name => tree.Add($"{name}/x.png", 0, 4, 4));
        var images = (LabelledImages)DatasetCatalog.Open(tree.Request(DatasetKind.LabelledImages, 4));

        Assert.Equal(ordered, images.ClassNames);
        Assert.Equal(Identify(ordered), images.Sha256);
        Assert.NotEqual(Identify(ordered.Order(StringComparer.Ordinal)), images.Sha256);

        string Identify(IEnumerable<string> classes)
        {
            var lines = classes.Select(name =>
                $"{Hash(File.ReadAllBytes(tree.File($"{name}/x.png")))}  {name}/x.png\n"
            );
            return Hash(Encoding.UTF8.GetBytes($"image-folder classes\n{string.Concat(lines)}"));
        }

        static string Hash(byte[] bytes) =>
            Convert.ToHexStringLower(System.Security.Cryptography.SHA256.HashData(bytes));
    }

    [Fact]
    [Trait("speed", "long")]
    public void Python_writes_packs_with_attributes()
    {
        TestPython.Require("numpy");
        TestPython.Run(
            _tree.Root,
            """
            import numpy
            from divco.packs import write_pack
            write_pack("train.pack", numpy.zeros((3, 4, 4), "uint8"), attributes=[[1, 0.1], [0, 1], [0, 1]], names=["old", "size"])
            """
        );
        var images = Open(null);
        Assert.Equal([1, 0, 0], Enumerable.Range(0, 3).Select(images.Label));
        Assert.Equal(("size", "old,size=0.1"), (images.NameOf(0), images.NameOf(1)));
        Assert.Mentions(Assert.Throws<DatasetException>(() => Open(new("t.csv"))).Message, "dataset.labels");
    }

    /// <summary>Lists the labels in the order of the files. It recognises the images by their first pixels.</summary>
    private static string LabelsOf(LabelledImages images)
    {
        var image = new float[images.ImageLength];
        return string.Join(
            '|',
            Enumerable.Range(0, images.Count).OrderBy(FirstPixel).Select(index => images.NameOf(images.Label(index)))
        );

        float FirstPixel(int index)
        {
            images.CopyImage(index, image);
            return image[0];
        }
    }

    private DatasetRequest Request(LabelSource? labels) =>
        _tree.Request(DatasetKind.LabelledImages, 4, channels: 1) with
        {
            Labels = labels,
        };

    private LabelledImages Open(LabelSource? labels) => (LabelledImages)DatasetCatalog.Open(Request(labels));
}
