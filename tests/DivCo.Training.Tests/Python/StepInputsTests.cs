using DivCo.Children;
using DivCo.Loops;

namespace DivCo.Training.Tests.Python;

/// <summary>Compares the inputs of two calls, and those of two trials.</summary>
public sealed class StepInputsTests
{
    [Theory]
    [InlineData(ObservationKind.Source, true, true)]
    [InlineData(ObservationKind.Rows, true, true)]
    [InlineData(ObservationKind.File, true, true)]
    [InlineData(ObservationKind.DataFile, false, true)]
    [InlineData(ObservationKind.Environment, false, true)]
    [InlineData(ObservationKind.State, true, false)]
    [InlineData(ObservationKind.Proof, true, false)]
    public void The_kind_of_an_observation_decides_when_it_counts(ObservationKind kind, bool ifNew, bool elsewhere)
    {
        var before = new StepObservations([new(kind, "it", "1")], "cpu");
        var after = new StepObservations([new(kind, "it", "2")], "cpu");

        Assert.Empty(StepObservations.Parse(before.Encode()).ListDifferences(before));
        Assert.Equal(after.Items, after.ListDifferences(before));
        Assert.Equal(ifNew, after.ListDifferences(before with { Items = [] }).Count > 0);
        Assert.Equal(elsewhere, after.ListDifferences(before with { HardwareClass = "gpu" }).Count > 0);
    }

    [Fact]
    public void A_file_that_only_one_call_reads_is_no_difference_if_the_step_has_a_cache()
    {
        var source = Read("a").ToObservation();
        var cache = Read(StepRead.Written) with { Name = "cache.pt" };
        var later = new StepObservations([(cache with { Digest = "b" }).ToObservation()]);

        Assert.Empty(later.ListDifferences(new([source, cache.ToObservation()])));
        Assert.Equal([.. later.Items, source], later.ListDifferences(new([source])));
    }

    [Theory]
    [InlineData("a", "a", false)]
    [InlineData("a", "b", true)]
    [InlineData("a", StepRead.Absent, true)]
    [InlineData(StepRead.Absent, "a", true)]
    [InlineData(StepRead.Written, "a", false)]
    [InlineData("a", StepRead.Written, false)]
    public void A_later_trial_must_read_what_the_first_has_read(string first, string later, bool isRefused)
    {
        var touched = Read(later, seconds: 15);
        var known = Add(Add(SweepReads.Empty, Read(first)), touched);
        Assert.Equal(isRefused, known.FindRefusal([touched]) is not null);
    }

    [Theory]
    [InlineData(5, false)]
    [InlineData(15, true)]
    [InlineData(25, false)]
    public void A_file_that_no_trial_has_read_must_not_have_changed_since_the_start(int seconds, bool isRefused)
    {
        var read = Read("a", seconds);
        var known = Add(SweepReads.Empty, read);
        Assert.Equal(isRefused, known.FindRefusal([read]) is not null);
        Assert.Equal(isRefused ? null : read.Text, known.Reads.Single().Text);
        Assert.Null(Add(known, Read(StepRead.Written)).FindRefusal([read]));
    }

    [Fact]
    public void Trials_with_equal_arguments_must_get_equal_weights_and_rows()
    {
        var first = new StepConstruction("key", Trial: 7, "tensors", "rows");
        var later = first with { Trial = 8 };
        var known = SweepReads.Empty.Add(first);

        Assert.Null(known.FindRefusal(later));
        Assert.Null(known.FindRefusal(later with { Key = "other", Tensors = "other" }));
        Assert.Mentions(known.FindRefusal(later with { Tensors = "other" })!, "weights", "7");
        Assert.Mentions(known.FindRefusal(later with { Rows = "other" })!, "examples", "7");
    }

    private static StepRead Read(string digest, int seconds = 0) => new(ReadKind.File, "c.json", digest, "{}", seconds);

    private static SweepReads Add(SweepReads known, StepRead read) =>
        known.Add([read], start: DateTimeOffset.FromUnixTimeSeconds(10), now: DateTimeOffset.FromUnixTimeSeconds(20));
}
