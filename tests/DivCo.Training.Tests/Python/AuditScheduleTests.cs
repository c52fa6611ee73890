using DivCo.Training.Python;

namespace DivCo.Training.Tests.Python;

public sealed class AuditScheduleTests
{
    private static readonly IEnumerable<int> _steps = Enumerable.Range(0, 30);

    [Fact]
    public void Audits_become_ever_rarer_and_surround_the_end_of_the_first_epoch() =>
        Assert.Equal(
            [0, 1, 2, 4, 8, 16, 20, 21],
            _steps.Where(step => AuditSchedule.IsAudited(step, stepsPerEpoch: 21))
        );

    [Fact]
    public void Shards_are_compared_after_their_first_step_and_then_ever_more_rarely() =>
        Assert.Equal([1, 2, 4, 8, 16], _steps.Where(AuditSchedule.IsCompared));
}
