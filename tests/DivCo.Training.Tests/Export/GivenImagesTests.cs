using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Export;
using DivCo.Training.Tests.Data.Folders;
using DivCo.Training.Tests.Tasks.Paired;
using DivCo.Training.Tests.Tasks.Unpaired;
using DivCo.Training.Torch;

namespace DivCo.Training.Tests.Export;

/// <summary>A user's own images, translated like images of the data set.</summary>
public sealed class GivenImagesTests : IDisposable
{
    private readonly ImageTree _tree = new();

    [Fact]
    public void A_sketch_is_translated_by_a_paired_model_as_an_input_of_its_data_set_is() =>
        AssertSame(PairedTrials.Config(), PairedTrials.Waves, known: 0, ofDomainB: false);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_photo_is_translated_by_an_unpaired_model_in_both_directions(bool ofDomainB) =>
        AssertSame(
            UnpairedTrials.Config(),
            UnpairedTrials.Waves,
            ofDomainB ? UnpairedTrials.Waves.CountA : 0,
            ofDomainB
        );

    [Fact]
    public void What_cannot_be_used_is_named_and_a_model_of_classes_takes_no_image()
    {
        _tree.Add("a.png", [1]).Add("b.png", [2]);
        var message = Assert
            .Throws<DatasetException>(() =>
                InputImages.Read(PairedTrials.Config(), [_tree.File("a.png"), _tree.File("b.png")])
            )
            .Message;
        Assert.Collection(
            message.Split('\n'),
            line => Assert.Mentions(line, _tree.File("a.png")),
            line => Assert.Mentions(line, _tree.File("b.png"))
        );
        Assert.Contains(
            "generates images from a class",
            Assert.Throws<DatasetException>(() => InputImages.Read(TestTrials.Config(), ["a.png"])).Message,
            StringComparison.Ordinal
        );
    }

    public void Dispose() => _tree.Dispose();

    /// <summary>
    /// Writes an image of the data set to a file and translates the file. The result
    /// must be the same as for the original image, except for the rounding to 8 bits.
    /// </summary>
    private void AssertSame(TrainingConfig config, Dataset dataset, int known, bool ofDomainB)
    {
        using var replica = new TrainingReplica(config, dataset, ComputeDevice.Cpu);
        var copy = new StateCopy(replica.State);
        copy.CopyFrom(replica.State);
        using var model = new TrainedModel(config, dataset, copy.ToSnapshot(), "here", ComputeDevice.Cpu);
        var generator = new ImageGenerator(model, seed: 5);
        _tree.Add("drawings/sketch.png", ImagePng.Encode(generator.ConditionImage(known), 1, 32));

        var given = InputImages.Read(config, [_tree.File("drawings")]);
        using var translating = new TrainedModel(config, given.Dataset, copy.ToSnapshot(), "here", ComputeDevice.Cpu);
        var translator = new ImageGenerator(translating, seed: 5) { ConditionNames = given.NamesOfConditions };
        var condition = Assert.Single(given.Conditions(ofDomainB));
        Assert.Equal("sketch", translator.ConditionNames![condition]);
        var latents = generator.RandomLatents(known, 2);
        var (expected, found) = (generator.Generate(known, latents), translator.Generate(condition, latents));
        Assert.True(expected.Zip(found, (one, other) => Math.Abs(one - other)).Max() < 0.02);
    }
}
