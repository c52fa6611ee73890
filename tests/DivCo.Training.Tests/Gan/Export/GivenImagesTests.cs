using DivCo.Engine.Checkpoints;
using DivCo.Images;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Gan.Paired;
using DivCo.Tasks.Gan.Unpaired;
using DivCo.Tasks.Pictures;
using DivCo.Tasks.Torch;
using DivCo.Training.Tests.Data.Folders;
using DivCo.Training.Tests.Gan.Paired;
using DivCo.Training.Tests.Gan.Unpaired;

namespace DivCo.Training.Tests.Gan;

/// <summary>A user's own images, translated like images of the data set.</summary>
public sealed class GivenImagesTests : IDisposable
{
    private readonly ImageTree _tree = new();

    [Fact]
    public void A_sketch_is_translated_by_a_paired_model_as_an_input_of_its_data_set_is() =>
        AssertSame(PairedTrials.Config(), PairedTrials.Waves, known: 0);

    [Fact]
    public void A_sketch_is_translated_by_the_modulated_unet() =>
        AssertSame(PairedTrials.Config().With(NetworkArchitecture.ModulatedUNet), PairedTrials.Waves, known: 0);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_photo_is_translated_by_an_unpaired_model_in_both_directions(bool ofDomainB) =>
        AssertSame(UnpairedTrials.Config(), UnpairedTrials.Waves, ofDomainB ? UnpairedTrials.Waves.CountA : 0);

    [Fact]
    public void An_image_of_another_size_is_mirrored_at_its_edges_and_cropped_again()
    {
        using var model = Create(PairedTrials.Config(), PairedTrials.Waves);
        var generator = new ImageGenerator(model, seed: 5);
        var latent = generator.RandomLatents(0, 1);
        var small = Draw(40, 20, (x, y) => ImageTree.Level(1, 0, x, y));
        var padded = Draw(64, 32, (x, y) => ImageTree.Level(1, 0, Math.Min(x, 79 - x), Math.Min(y, 39 - y)));
        Assert.Equal(
            generator.Generate(0, 1, latent, padded).Chunk(64).Take(20).SelectMany(row => row[..40]),
            generator.Generate(0, 1, latent, small)
        );

        static Pixels Draw(int width, int height, Func<int, int, byte> level) =>
            new(width, height, 1, [.. Enumerable.Range(0, width * height).Select(i => level(i % width, i / width))]);
    }

    [Theory]
    [InlineData("paired", 0)]
    [InlineData("unpaired", 0)]
    [InlineData("unpaired", 3)]
    public void A_style_is_the_mean_that_the_encoder_of_the_target_domain_returns(string task, int condition)
    {
        var config = task == "paired" ? PairedTrials.Config() : UnpairedTrials.Config();
        using var model = Create(config, InputImages.CreatePlaceholder(config));
        _tree.Add("style.png", seed: 1, 32, 32, grey: true);
        float[] levels =
        [
            .. Enumerable.Range(0, 1024).Select(i => (float)((ImageTree.Level(1, 0, i % 32, i / 32) / 127.5) - 1)),
        ];
        using var image = ComputeDevice.Cpu.From<float>(levels, 1, 1, 32, 32);
        var weights = model.Task.State.SelectMany(tensors => tensors.Constants).ToDictionary();
        var (mean, _) =
            task == "paired"
                ? new ResNetEncoder(config.Model).Forward(weights, image)
                : AttributeEncoder.Forward(weights, condition == 0 ? Domain.B : Domain.A, image);
        var found = ImageWriter.ReadStyle(
            _tree.File("style.png"),
            new ImageGenerator(model, seed: 5),
            config,
            condition
        );
        Assert.Equal(ComputeDevice.Read<float>(mean), found);
    }

    [Fact]
    public void Several_folders_keep_their_names_and_results_never_share_one()
    {
        _tree.Add("a/day/1.png", [1]).Add("a/night/1.png", [1]).Add("b/day/1.png", [1]);
        var found = InputImages.Find([_tree.File("a/day"), _tree.File("a/night")], BatchRunner.Inline);
        Assert.Equal(["day/1", "night/1"], found.Images.Select(image => image.Name));
        var refusal = Assert.Throws<DatasetException>(() =>
            InputImages.Find([_tree.File("a/day"), _tree.File("b/day")], BatchRunner.Inline)
        );
        Assert.Mentions(refusal.Message, _tree.File("a/day/1.png"), _tree.File("b/day/1.png"));
    }

    [Fact]
    public void Files_keep_their_paths_below_the_folder_that_they_share()
    {
        string[] files = ["all/house/scan.png", "all/house-2/scan.png"];
        _tree.Add(files[0], [1]).Add(files[1], [1]);
        var found = InputImages.Find([.. files.Select(_tree.File)], BatchRunner.Inline);
        Assert.Equal(["house/scan", "house-2/scan"], found.Images.Select(image => image.Name));
        Assert.Equal("scan", InputImages.Find([_tree.File(files[0])], BatchRunner.Inline).Images[0].Name);
    }

    public void Dispose() => _tree.Dispose();

    private static TrainedModel Create(TrainingConfig config, Dataset dataset)
    {
        using var task = TaskCatalog.Create(config with { BatchSize = 1 }, dataset, ComputeDevice.Cpu);
        TensorRecord[] weights =
        [
            .. from tensors in task.State
            from tensor in tensors.Layout.Tensors
            select new TensorRecord(
                tensor.Name,
                tensor.Shape,
                ComputeDevice.Read<float>(tensors.Constants[tensor.Name])
            ),
        ];
        return new TrainedModel(config, dataset, new TrainingSnapshot(0, weights, []), "here", ComputeDevice.Cpu);
    }

    /// <summary>
    /// Writes an image of the data set to a file and translates the file. The result
    /// must be the same as for the original image, except for the rounding to 8 bits.
    /// </summary>
    private void AssertSame(TrainingConfig config, Dataset dataset, int known)
    {
        using var model = Create(config, dataset);
        var generator = new ImageGenerator(model, seed: 5);
        _tree.Add("sketch.png", ImagePng.Encode(generator.ConditionImage(known), 1, 32));

        using var translating = Create(config, InputImages.CreatePlaceholder(config));
        var translator = new ImageGenerator(translating, seed: 5);
        var input = InputImages.Read(
            new(_tree.File("sketch.png"), "", null),
            InputImages.GetFormat(config, ofInputs: true),
            config,
            isScaled: false
        );
        var latents = generator.RandomLatents(known, 2);
        var expected = generator.Generate(known, 2, latents);
        var found = translator.Generate(known == 0 ? 0 : translator.Conditions - 1, 2, latents, input);
        Assert.True(expected.Zip(found, (one, other) => Math.Abs(one - other)).Max() < 0.02);
    }
}
