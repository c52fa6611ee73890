using DivCo.Training.Evaluation.Metrics;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Evaluation.Metrics;

public sealed class PerceptualDistanceTests
{
    private static readonly int[][] Layers =
    [
        [3, 4, 5],
        [6, 2, 2],
        [4, 1, 1],
    ];

    [Fact]
    public void It_matches_the_formula_in_plain_loops()
    {
        using var scope = NewDisposeScope();
        const int pairs = 3;
        var one = Layers.Select((layer, i) => Random(pairs, layer, seed: i)).ToArray();
        var other = Layers.Select((layer, i) => Random(pairs, layer, seed: 10 + i)).ToArray();

        double[] expected = new double[pairs];
        for (int layer = 0; layer < Layers.Length; layer++)
        {
            var (channels, positions) = (Layers[layer][0], Layers[layer][1] * Layers[layer][2]);
            for (int pair = 0; pair < pairs; pair++)
            {
                for (int position = 0; position < positions; position++)
                {
                    double norm1 = Norm(one[layer], pair, channels, positions, position);
                    double norm2 = Norm(other[layer], pair, channels, positions, position);
                    for (int channel = 0; channel < channels; channel++)
                    {
                        int at = (((pair * channels) + channel) * positions) + position;
                        double difference = (one[layer][at] / (norm1 + 1e-10)) - (other[layer][at] / (norm2 + 1e-10));
                        expected[pair] += difference * difference / positions;
                    }
                }
            }
        }

        var found = PerceptualDistance.Compute(Vectors(one), Vectors(other));
        Assert.All(expected.Zip(found), pair => Assert.Equal(pair.First, pair.Second, 1e-12));
        Assert.All(PerceptualDistance.Compute(Vectors(one), Vectors(one)), distance => Assert.Equal(0, distance));

        Tensor Vectors(float[][] values) =>
            PerceptualDistance.Embed(
                values.Select(
                    (layer, i) => TensorMemory.Float32(layer, pairs, Layers[i][0], Layers[i][1], Layers[i][2])
                )
            );
    }

    [Fact]
    public void Pairs_are_of_different_images_and_all_can_be_drawn()
    {
        var pairs = RandomPairs.Draw(images: 4, pairs: 500, seed: 3, condition: 2);
        Assert.Equal(12, pairs.Distinct().Count());
        Assert.All(pairs, pair =>
            Assert.True(pair.One != pair.Other && pair.One is >= 0 and < 4 && pair.Other is >= 0 and < 4)
        );
        Assert.Equal(pairs, RandomPairs.Draw(images: 4, pairs: 500, seed: 3, condition: 2));
        Assert.NotEqual(pairs, RandomPairs.Draw(images: 4, pairs: 500, seed: 3, condition: 1));
    }

    private static float[] Random(int pairs, int[] layer, int seed) =>
        RandomRows.Of(pairs, layer[0] * layer[1] * layer[2], seed).Values.ToArray();

    private static double Norm(float[] values, int pair, int channels, int positions, int position) =>
        Math.Sqrt(
            Enumerable
                .Range(0, channels)
                .Sum(channel => Math.Pow(values[(((pair * channels) + channel) * positions) + position], 2))
        );
}
