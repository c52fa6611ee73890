using DivCo.Tasks.Gan.Alternating;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Gan.OwnNetworks;

/// <summary>Tests how many graphs of negatives a user's modules keep.</summary>
[Collection(nameof(OwnTrials))]
public sealed class GraphSizeTests
{
    [Fact]
    public void The_results_of_standard_layers_count_unless_a_module_has_other_weights()
    {
        using var scope = NewDisposeScope();
        using var task = CreateTask("Spectral", """ "arguments": {"width": 4} """);

        // The embedding, three blocks of three layers, and the last convolution with its tanh.
        const long Blocks = (16 * 4 * 4) + (8 * 8 * 8) + (4 * 16 * 16);
        Assert.Equal(4 + (3 * Blocks) + (2 * 32 * 32), task.Networks.Generator.GraphValues);
        Assert.Null(task.Networks.Discriminator.GraphValues);
    }

    [Fact]
    public void A_DCGAN_keeps_all_graphs_only_while_they_are_small()
    {
        using var scope = NewDisposeScope();
        using var task = CreateTask("Judge", """ "arguments": {"width": 32}, "contrast_every": 8 """);
        Assert.Equal(11, CountKept(batch: 16));
        Assert.Equal(2, CountKept(batch: 128));

        int CountKept(int batch) =>
            KeptGraphs
                .For(task.Config with { BatchSize = batch }, task.Networks.Generator, task.Networks.Discriminator)
                .Count(batches: 11);
    }

    private static AlternatingTask CreateTask(string discriminator, string fields) =>
        new(OwnTrials.Config("Painter", discriminator, fields), TestTrials.Modes, ComputeDevice.Cpu);
}
