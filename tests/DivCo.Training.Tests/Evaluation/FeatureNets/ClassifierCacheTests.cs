using DivCo.Protocol;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Tests.Checkpoints;
using DivCo.Training.Tests.Data.Folders;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Evaluation.FeatureNets;

[Trait("speed", "slow")]
public sealed class ClassifierCacheTests
{
    private const int Samples = 1280; // enough for the synthetic data set, which the classifier learns quickly

    private static readonly ClassifierData _data = ClassifierData.Create(TestTrials.Modes);

    [Fact]
    [Trait("speed", "long")]
    public void A_trained_classifier_is_read_again_to_the_bit()
    {
        using var folder = new TemporaryFolder();
        var cache = new ClassifierCache(folder.File("feature-nets"), ComputeDevice.Cpu, Samples);
        using var first = Open(cache, seed: 1);
        var file = Assert.Single(Directory.GetFiles(folder.File("feature-nets")));
        var written = File.GetLastWriteTimeUtc(file);
        using var again = Open(cache, seed: 1);
        Assert.Equal(first.Name, again.Name);
        Assert.Equal(written, File.GetLastWriteTimeUtc(file));
        Assert.Equal(Features(first), Features(again));

        using var other = Open(cache, seed: 2);
        Assert.NotEqual(Features(first), Features(other));
        Assert.Equal(2, Directory.GetFiles(folder.File("feature-nets")).Length);
    }

    [Fact]
    public void An_interrupted_training_goes_on_and_ends_with_the_same_bits()
    {
        using var folder = new TemporaryFolder();
        var whole = Train(folder.File("whole"), _ => { }, TestContext.Current.CancellationToken);
        using var interrupt = new CancellationTokenSource();
        Assert.ThrowsAny<OperationCanceledException>(() =>
            Train(
                folder.File("halves"),
                share =>
                {
                    if (share >= 0.5)
                    {
                        interrupt.Cancel();
                    }
                },
                interrupt.Token
            )
        );
        var shares = new List<double>();
        Assert.Equal(whole, Train(folder.File("halves"), shares.Add, TestContext.Current.CancellationToken));
        Assert.InRange(shares[0], 0.5, 0.7);

        static float[] Train(string kept, Action<double> tell, CancellationToken abort)
        {
            TorchRuntime.EnterThread();
            var network = new ClassifierNetwork(_data.Channels, _data.ImageSize, _data.Classes);
            using var parameters = new FlatTensors(network.Parameters, ComputeDevice.Cpu);
            ClassifierTraining.Run(
                network,
                parameters,
                _data,
                seed: 1,
                Samples,
                abort,
                new ClassifierProgress(new FeatureCache(kept), "unfinished", tell)
            );
            var values = new float[parameters.Layout.Length];
            parameters.Read(0, values);
            return values;
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public void A_damaged_file_is_not_used_and_the_same_bits_are_trained_again()
    {
        using var folder = new TemporaryFolder();
        var cache = new ClassifierCache(folder, ComputeDevice.Cpu, Samples);
        using var first = Open(cache, seed: 1);
        var file = Assert.Single(Directory.GetFiles(folder));
        var bytes = File.ReadAllBytes(file);
        foreach (var damaged in (byte[][])[bytes[..^1], [.. bytes[..^9], (byte)(bytes[^9] ^ 1), .. bytes[^8..]], []])
        {
            File.WriteAllBytes(file, damaged);
            using var again = Open(cache, seed: 1);
            Assert.Equal(first.Name, again.Name);
            Assert.Equal(Features(first), Features(again));
            Assert.Equal(bytes, File.ReadAllBytes(Assert.Single(Directory.GetFiles(folder))));
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public void A_classifier_is_trained_even_if_it_cannot_be_written()
    {
        using var folder = new TemporaryFolder();
        File.WriteAllText(folder.File("a-file"), "");
        using var net = Open(new ClassifierCache(folder.File("a-file", "below"), ComputeDevice.Cpu, Samples), seed: 1);
        Assert.Contains("right", net.Name, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task Concurrent_trainings_end_with_the_same_net()
    {
        using var folder = new TemporaryFolder();
        var names = await Task.WhenAll(
            Enumerable.Range(0, 3).Select(_ => Task.Run(OpenOne, TestContext.Current.CancellationToken))
        );
        Assert.Single(names.Distinct());
        Assert.Single(Directory.GetFiles(folder));

        string OpenOne()
        {
            using var net = Open(new ClassifierCache(folder, ComputeDevice.Cpu, Samples), seed: 1);
            return net.Name;
        }
    }

    [Fact]
    public void Images_without_classes_teach_quarter_turns()
    {
        var data = ClassifierData.Create(new TwoByTwo());
        Assert.Equal(("rotations", 8, 4), (data.Task, data.Count, data.Classes));
        float[][] turned =
        [
            .. Enumerable
                .Range(0, 8)
                .Select(index =>
                {
                    var image = new float[4];
                    data.Copy(index, image);
                    return image;
                }),
        ];
        Assert.Equal(
            [
                [1, 2, 3, 4],
                [3, 1, 4, 2],
                [4, 3, 2, 1],
                [2, 4, 1, 3],
                [5, 6, 7, 8],
            ],
            turned[..5]
        );
        Assert.Equal([0, 1, 2, 3, 0, 1, 2, 3], Enumerable.Range(0, 8).Select(data.Label));
    }

    /// <summary>
    /// If all images have the same class, there's nothing to classify. So the classifier learns by how many quarter turns an image is rotated.
    /// </summary>
    [Theory]
    [InlineData("rotations", 4, "faces")]
    [InlineData("classes", 2, "cats", "dogs")]
    public void A_single_class_teaches_quarter_turns(string task, int classes, params string[] names)
    {
        var data = ClassifierData.Create(LabelledImages.WithoutImages(names, channels: 3, imageSize: 32));
        Assert.Equal((task, classes), (data.Task, data.Classes));
    }

    /// <summary>
    /// A folder's hash covers only its files. Cropping images instead of resizing them
    /// gives different images with the same hash, so the classifier must not be reused.
    /// </summary>
    [Fact]
    public void The_same_files_prepared_in_another_way_have_a_classifier_of_their_own()
    {
        using var tree = new ImageTree();
        for (var i = 0; i < 4; i++)
        {
            tree.Add($"train/{i % 2}/{i}.png", i, 48, 32);
        }

        var request = tree.Request(DatasetKind.LabelledImages, 32);
        Dataset[] datasets =
        [
            .. new[]
            {
                request with
                {
                    Crop = true,
                },
                request with
                {
                    Crop = false,
                },
                request with
                {
                    LoadSize = 40,
                },
            }.Select(DatasetCatalog.Open),
        ];
        Assert.Single(datasets.Select(dataset => dataset.Sha256).Distinct());
        using var folder = new TemporaryFolder();
        var cache = new ClassifierCache(folder.File("feature-nets"), ComputeDevice.Cpu, samples: 8);
        foreach (var data in datasets.Select(ClassifierData.Create))
        {
            cache.Open(data, data, seed: 1, TestContext.Current.CancellationToken).Dispose();
        }

        Assert.Equal(3, Directory.GetFiles(folder.File("feature-nets")).Length);
    }

    private static Classifier Open(ClassifierCache cache, ulong seed)
    {
        TorchRuntime.EnterThread();
        return cache.Open(_data, _data, seed, TestContext.Current.CancellationToken);
    }

    private static float[] Features(Classifier net)
    {
        using var scope = NewDisposeScope();
        var images = empty([4, 1, 32, 32], float32);
        for (var i = 0; i < 4; i++)
        {
            TestTrials.Modes.CopyImage(i, TensorMemory.Floats(images).Slice(i * 1024, 1024));
        }

        return TensorMemory.Floats(net.Features(images)).ToArray();
    }

    private sealed class TwoByTwo : ImageDomains
    {
        public override string Name => "two-by-two";

        public override int Channels => 1;

        public override ImageSize ImageSize => 2;

        public override string Sha256 => "";

        public override int CountA => 1;

        public override int CountB => 1;

        public override IReadOnlyList<string> DomainNames => ["a", "b"];

        private protected override void Copy(int domain, int index, Augmentation augmentation, Span<float> chw) =>
            new float[] { 1, 2, 3, 4 }
                .Select(value => value + (4 * domain))
                .ToArray()
                .CopyTo(chw);
    }
}
