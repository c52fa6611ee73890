using DivCo.Training.Tasks.Exported;
using static TorchSharp.torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>Conversion of a task's inputs to the forms that published networks take.</summary>
public sealed class InputFormTests
{
    private static readonly (string Name, long[] Shape)[] _classes = [("latents", [10]), ("labels", [4])];
    private static readonly (string Name, long[] Shape)[] _judged = [("images", [1, 8, 8]), ("labels", [4])];
    private static readonly (string Name, long[] Shape)[] _pairs = [("images", [1, 8, 8]), ("inputs", [3, 8, 8])];

    public static TheoryData<string, (string Name, long[] Shape)[], long?[][], string> Forms =>
        new()
        {
            {
                "as they are",
                _classes,
                [
                    [null, 10],
                    [null, 4],
                ],
                "[2, 10] [2, 4]"
            },
            {
                "maps of one pixel",
                _classes,
                [
                    [null, 10, 1, 1],
                    [null, 4, 1, 1],
                ],
                "[2, 10, 1, 1] [2, 4, 1, 1]"
            },
            {
                "a map of latents",
                _classes,
                [
                    [null, 2, 5],
                    [null, 4],
                ],
                "[2, 2, 5] [2, 4]"
            },
            {
                "labels as large as images",
                _judged,
                [
                    [null, 1, 8, 8],
                    [null, 4, 8, 8],
                ],
                "[2, 1, 8, 8] [2, 4, 8, 8]"
            },
            {
                "flat images",
                _judged,
                [
                    [null, 64],
                    [null, 4],
                ],
                "[2, 64] [2, 4]"
            },
            {
                "labels first",
                _classes,
                [
                    [null, 4],
                    [null, 10],
                ],
                "[2, 4] [2, 10]"
            },
            {
                "one tensor",
                _classes,
                [
                    [null, 14],
                ],
                "[2, 14]"
            },
            {
                "one image",
                _judged,
                [
                    [null, 5, 8, 8],
                ],
                "[2, 5, 8, 8]"
            },
            {
                "a pair",
                _pairs,
                [
                    [null, 4, 8, 8],
                ],
                "[2, 4, 8, 8]"
            },
        };

    [Theory]
    [MemberData(nameof(Forms))]
    public void Tensors_are_brought_into_the_form_that_a_network_takes(
        string form,
        (string Name, long[] Shape)[] given,
        long?[][] taken,
        string shapes
    )
    {
        Assert.NotEmpty(form);
        using var scope = NewDisposeScope();
        var inputs = given.Select(one => zeros([2, .. one.Shape])).ToArray();
        var made = InputForm.Find(taken, given).Apply(inputs);
        Assert.Equal(shapes, string.Join(' ', made.Select(tensor => $"[{string.Join(", ", tensor.shape)}]")));
    }

    [Fact]
    public void Each_input_that_does_not_fit_is_named()
    {
        long?[][] taken =
        [
            [null, 100],
            [null, 7],
        ];
        var refusal = Assert.Throws<ExportedNetworkException>(() => InputForm.Find(taken, _classes));
        Assert.Collection(
            refusal.Message.Split('\n'),
            line => Assert.Mentions(line, "latents", "[rows, 100]"),
            line => Assert.Mentions(line, "labels", "[rows, 7]")
        );
    }

    [Fact]
    public void The_input_of_a_pair_comes_before_its_image()
    {
        using var scope = NewDisposeScope();
        var both = InputForm
            .Find(
                [
                    [null, 4, 8, 8],
                ],
                _pairs
            )
            .Apply([zeros(2, 1, 8, 8), ones(2, 3, 8, 8)])[0];
        Assert.Equal([1, 1, 1, 0], Enumerable.Range(0, 4).Select(channel => both[0, channel, 0, 0].item<float>()));
    }

    [Theory]
    [InlineData(100, "[rows, 100]", "latents [rows, 10]", "labels [rows, 4]", "model.latent_dim: 100")]
    [InlineData(
        null,
        "1 tensor",
        "2",
        "latents [rows, 10]",
        "labels [rows, 4]",
        "model.latent_dim: 0",
        "objective: none"
    )]
    public void Other_forms_are_refused_with_the_fix(int? latents, params string[] values)
    {
        long?[][] taken = latents is null
            ?
            [
                [null, 4],
            ]
            :
            [
                [null, latents],
                [null, 4],
            ];
        var refusal = Assert.Throws<ExportedNetworkException>(() => InputForm.Find(taken, _classes));
        Assert.Mentions(refusal.Message, values);
    }
}
