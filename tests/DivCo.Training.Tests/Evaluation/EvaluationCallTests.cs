using DivCo.Tasks.Evaluation;

namespace DivCo.Training.Tests.Evaluation;

public sealed class EvaluationCallTests
{
    private static readonly EvaluationPlan _plan = new(
        [new(0, 0, 50), new(0, 50, 20), new(1, 0, 30), new(2, 0, 50), new(3, 0, 1)],
        [0, 3]
    );
    private static readonly EvaluationShape _all = new(
        Features: 2,
        Pixels: 1,
        HasModes: true,
        HasDistances: true,
        HasErrors: true,
        HasGreys: false
    );

    [Theory]
    [InlineData(4, new[] { 50, 50, 50, 1, 50, 50 })]
    [InlineData(1, new[] { 50, 20, 30, 50, 1, 50, 50 })]
    public void A_call_has_at_most_fifty_images_of_one_direction(int firstOfOtherDirection, int[] images)
    {
        var calls = EvaluationCall.CreateAll(_plan, _all, condition => condition < firstOfOtherDirection ? 0 : 1);
        Assert.Equal(images, calls.Select(call => call.Rows));
        Assert.Equal(_plan.Chunks, calls.Where(call => !call.IsPairs).SelectMany(call => call.Chunks));
    }

    [Theory]
    [InlineData(3, false, 3)]
    [InlineData(3, true, 20)]
    [InlineData(30, true, 30)]
    public void The_best_of_twenty_gets_twenty_images_also_in_a_small_evaluation(
        int compared,
        bool hasErrors,
        int images
    )
    {
        var shape = new EvaluationShape { HasDistances = true, HasErrors = hasErrors };
        var calls = EvaluationCall.CreateAll(_plan with { PairImages = compared }, shape, _ => 0);
        Assert.Equal([images, images], calls.Select(call => call.Rows));
    }

    [Fact]
    public void A_group_has_no_more_images_than_allowed_but_at_least_one_item() =>
        Assert.Equal(
            ["30 20", "60", "1 49"],
            EvaluationCall
                .Pack([30, 20, 60, 1, 49], images => images, most: 50)
                .Select(group => string.Join(' ', group))
        );

    [Fact]
    public void Only_images_that_give_a_result_are_generated()
    {
        Assert.Equal(
            [false],
            EvaluationCall
                .CreateAll(_plan, _all with { HasDistances = false, HasErrors = false }, _ => 0)
                .Select(call => call.IsPairs)
                .Distinct()
        );
        Assert.Equal(
            [true],
            EvaluationCall
                .CreateAll(_plan, new EvaluationShape { HasErrors = true }, _ => 0)
                .Select(call => call.IsPairs)
                .Distinct()
        );
    }

    [Fact]
    public void Results_come_back_from_their_bytes()
    {
        var call = EvaluationCall.CreateAll(_plan, _all, _ => 0)[3];
        byte[] bytes =
        [
            .. BitConverter.GetBytes(1.5f),
            .. BitConverter.GetBytes(-2f),
            .. BitConverter.GetBytes(0.25f),
            .. BitConverter.GetBytes(-1),
        ];
        Assert.Equal(bytes.Length, call.Bytes(_all));
        var figures = call.DecodeImages(bytes, _all);
        Assert.Equal([1.5f, -2], figures.Features);
        Assert.Equal([0.25f], figures.Pixels);
        Assert.Equal([-1], figures.ModeHits);
    }

    [Fact]
    public void Results_of_a_pair_come_back_from_their_bytes()
    {
        var shape = new EvaluationShape { HasErrors = true, HasGreys = true };
        var numbers = Enumerable.Range(0, 50).ToArray();
        byte[] bytes =
        [
            .. numbers.SelectMany(i => BitConverter.GetBytes(i / 8.0)),
            .. numbers.SelectMany(i => BitConverter.GetBytes(i - 1)),
        ];
        var call = EvaluationCall.CreateAll(_plan, shape, _ => 0)[0];
        Assert.Equal(bytes.Length, call.Bytes(shape));
        var figures = call.DecodePairs(bytes, shape);
        Assert.Empty(figures.Distances);
        Assert.Equal(numbers.Select(i => i / 8.0), figures.Errors);
        Assert.Equal(numbers.Select(i => i - 1), figures.Greys);
    }
}
