using DivCo.Api.V1;
using DivCo.Cluster.Server;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Rpc;
using Grpc.Core;

namespace DivCo.Cluster.Tests.Server;

/// <summary>Tests what a client without divco's checks gets from its first submission.</summary>
public sealed class SubmitRequestTests
{
    [Theory]
    [InlineData("", "first", "first")]
    [InlineData("own", "first", "own")]
    public void The_name_defaults_to_the_id(string name, string id, string expected) =>
        Assert.Equal(expected, Cluster.Server.SweepSubmitter.Resolve(new SweepSpec { Name = name }, id).Complete.Name);

    [Fact]
    public void The_longest_id_gives_a_valid_name() =>
        Assert.Empty(
            SweepSpecRules.Check(Cluster.Server.SweepSubmitter.Resolve(new(), new string('a', SweepId.MaxLength)))
        );

    [Fact]
    public void The_message_has_all_errors()
    {
        var violations = SweepSpecRules.Check(
            ResolvedSpec.Of(new SweepSpec { Name = "Bad Name", Method = "annealing" })
        );

        Assert.Mentions(ApiErrors.InvalidSpec(violations).Status.Detail, "Bad Name", "annealing");
    }

    [Fact]
    public void A_message_with_too_many_errors_counts_the_rest()
    {
        List<Violation> violations =
        [
            .. Enumerable.Range(100, 100).Select(number => new Violation($"{number}", new string('x', 94))),
        ];

        var error = ApiErrors.InvalidSpec(violations);

        Assert.Mentions(error.Status.Detail, "100 errors", "119: ", "80 more");
        Assert.Equal(20, error.GetRpcStatus()!.GetDetail<BadRequest>().FieldViolations.Count);
    }
}
