using DivCo.Images;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;
using DivCo.Training.Tests.Evaluation.KnownAnswers;

namespace DivCo.Training.Tests.Evaluation;

public sealed class EvaluationPlanTests
{
    [Fact]
    public void Conditions_come_as_often_as_in_the_real_images_in_calls_of_at_most_fifty()
    {
        var test = Modes.Create(32, 1, Split.Test);
        var plan = EvaluationPlan.Create(Comparisons.For(test), 1000, seed: 1);
        Assert.Equal(1000, plan.Chunks.Sum(chunk => chunk.Rows));
        Assert.All(plan.Chunks, chunk => Assert.InRange(chunk.Rows, 1, EvaluationPlan.Rows));
        Assert.Equal(
            [250, 250, 250, 250],
            plan.Chunks.GroupBy(chunk => chunk.Condition).Select(group => group.Sum(chunk => chunk.Rows))
        );
        Assert.Equal(
            [0, 50, 100, 150, 200],
            plan.Chunks.Where(chunk => chunk.Condition == 2).Select(chunk => chunk.First)
        );
        Assert.Equal([0, 1, 2, 3], plan.PairConditions);
    }

    [Fact]
    public void Images_are_chosen_at_random_so_that_sorted_classes_do_no_harm()
    {
        int[] half = RealImages.Choose(2048, 1024, seed: 1);
        Assert.Equal(half.Order(), half);
        Assert.Equal(1024, half.Distinct().Count());
        Assert.All(half.GroupBy(index => index % 4), group => Assert.InRange(group.Count(), 200, 312));
        Assert.Equal(half, RealImages.Choose(2048, 1024, seed: 1));
        Assert.Equal([0, 1, 2], RealImages.Choose(3, 5, seed: 1));
    }

    [Theory]
    [InlineData(400, 100, 1)]
    [InlineData(100, 100, 1)]
    [InlineData(30, 100, 4)]
    public void Many_conditions_get_at_most_one_image_and_few_get_several(int conditions, int samples, int most)
    {
        var plan = EvaluationPlan.Create(Comparisons.For(new NoImages(conditions)), samples, seed: 1);
        Assert.Equal(samples, plan.Chunks.Sum(chunk => chunk.Rows));
        Assert.Equal(Math.Min(conditions, samples), plan.Chunks.Select(chunk => chunk.Condition).Distinct().Count());
        Assert.InRange(plan.Chunks.Max(chunk => chunk.Rows), 1, most);
    }

    [Theory]
    [InlineData(106, 100, 100, 2)]
    [InlineData(106, 1000, 100, 5)]
    [InlineData(106, 10_000, 100, 50)]
    [InlineData(106, 50_000, 100, 50)]
    [InlineData(7, 100, 7, 7)]
    public void All_inputs_count_up_to_a_hundred_and_fewer_samples_give_each_fewer_images(
        int inputs,
        int samples,
        int counted,
        int images
    )
    {
        var plan = EvaluationPlan.Create(Comparisons.For(new NoImages(inputs)), samples, seed: 1);
        Assert.Equal((counted, images), (plan.PairConditions.Distinct().Count(), plan.PairImages));
    }

    [Fact]
    public void Each_direction_has_up_to_a_hundred_inputs_of_its_own()
    {
        var test = Comparisons.For(new ModeDomains(Split.Test, 120, 30));
        var plan = EvaluationPlan.Create(test, samples: 100, seed: 1);
        Assert.Equal([100, 30], plan.PairConditions.Distinct().CountBy(test.GetDirection).Select(count => count.Value));
    }

    [Theory]
    [InlineData(400, 100)]
    [InlineData(30, 30)]
    [InlineData(4, 12)]
    public void Without_latents_an_input_is_only_repeated_if_there_are_very_few(int conditions, int images)
    {
        var plan = EvaluationPlan.Create(Comparisons.For(new NoImages(conditions), isRandom: false), 100, seed: 1);
        Assert.Equal(images, plan.Chunks.Sum(chunk => chunk.Rows));
    }

    private sealed class NoImages(int count) : ImagePairs("none", 1, 32, sha256: "")
    {
        public override int Count => count;

        public override int InputChannels => 1;

        private protected override void Copy(
            int index,
            Augmentation augmentation,
            Span<float> input,
            Span<float> target
        ) => throw new InvalidOperationException("no images");
    }
}
