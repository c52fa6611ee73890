using DivCo.Engine.Diagnosis;
using DivCo.Loops;

namespace DivCo.Training.Tests.Python;

public sealed class AuditScheduleTests
{
    private static readonly IEnumerable<int> _steps = Enumerable.Range(0, 30);

    [Fact]
    public void Audits_become_ever_rarer_and_surround_the_end_of_the_first_epoch() =>
        Assert.Equal(
            [0, 1, 2, 4, 8, 16, 20, 21],
            _steps.Where(step => AuditSchedule.IsAudited(step, steps: 100, stepsPerEpoch: 21, firstValidation: null))
        );

    [Fact]
    public void The_step_that_ends_with_the_first_validation_is_audited() =>
        Assert.Equal(
            [0, 1, 2, 4, 8, 11, 16],
            _steps.Where(step => AuditSchedule.IsAudited(step, steps: 100, stepsPerEpoch: null, firstValidation: 12))
        );

    [Fact]
    public void The_last_step_is_audited_and_nothing_after_it() =>
        Assert.Equal(
            [0, 1, 2, 4, 8, 15],
            _steps.Where(step => AuditSchedule.IsAudited(step, steps: 16, stepsPerEpoch: 16, firstValidation: null))
        );

    [Fact]
    public void Tiny_epochs_get_twenty_audits_and_then_one_in_200_steps() =>
        Assert.Equal(
            [.. Enumerable.Range(1, 20).Select(epoch => 3 * epoch), 201, 402, 600],
            ListAudited(3, epochs: 220)
        );

    [Theory]
    [InlineData(200)]
    [InlineData(777)]
    public void Each_long_epoch_gets_an_audit(int epochSteps) =>
        Assert.Equal(50, ListAudited(epochSteps, epochs: 50).Count());

    [Fact]
    public void Shards_are_compared_after_their_first_step_and_then_ever_more_rarely() =>
        Assert.Equal([1, 2, 4, 8, 16], _steps.Where(AuditSchedule.IsCompared));

    private static IEnumerable<int> ListAudited(int epochSteps, int epochs) =>
        Enumerable
            .Range(1, epochs)
            .Select(epoch => new LatestValidation(epoch * epochSteps, epochSteps, new Dictionary<string, double>()))
            .Where(AuditSchedule.IsAudited)
            .Select(validation => validation.Step);
}
