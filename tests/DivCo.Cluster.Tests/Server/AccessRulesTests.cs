using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Server;
using DivCo.Formats;
using Google.Protobuf.Reflection;

namespace DivCo.Cluster.Tests.Server;

public sealed class AccessRulesTests
{
    private static readonly string _viewer = TokenOf(1),
        _submitter = TokenOf(2),
        _operator = TokenOf(3);

    private static readonly string _expired = TokenOf(5);
    private static readonly DateTimeOffset _now = new(2026, 11, 23, 12, 0, 0, TimeSpan.Zero);

    private static readonly TokenFile _tokens = TokenFile
        .Parse(
            "tokens",
            [
                "# people",
                "",
                AccessToken.CreateLine("vera", AccessRole.Viewer, _viewer),
                AccessToken.CreateLine("sam", AccessRole.Submitter, _submitter),
                AccessToken.CreateLine("olga", AccessRole.Operator, _operator, _now.AddSeconds(1)),
                AccessToken.CreateLine("otto", AccessRole.Operator, _expired, _now),
            ]
        )
        .Tokens!;

    public static IEnumerable<TheoryDataRow<string>> Methods =>
        from file in (FileDescriptor[])
            [
                SweepServiceReflection.Descriptor,
                CheckpointServiceReflection.Descriptor,
                ClusterServiceReflection.Descriptor,
                TransferServiceReflection.Descriptor,
            ]
        from service in file.Services
        from method in service.Methods
        select new TheoryDataRow<string>($"/{service.FullName}/{method.Name}");

    [Theory]
    [MemberData(nameof(Methods))]
    public void Reading_asks_for_a_viewer_changing_a_sweep_for_a_submitter_and_anything_else_for_an_operator(
        string method
    )
    {
        var verb = method[(method.LastIndexOf('/') + 1)..];
        var expected =
            verb
                is "Get"
                    or "GetAccess"
                    or "FindProbe"
                    or "GetTrial"
                    or "GetWhole"
                    or "History"
                    or "List"
                    or "Watch"
                    or "Logs"
                    or "Download"
                    or "Export"
            || verb.StartsWith("List", StringComparison.Ordinal)
            || verb.StartsWith("Download", StringComparison.Ordinal)
                ? AccessRole.Viewer
            : verb
                is "Submit"
                    or "Stop"
                    or "Resume"
                    or "Delete"
                    or "Extend"
                    or "PlanExtension"
                    or "PlanResumption"
                    or "DeleteTrials"
                    or "Upload"
                ? AccessRole.Submitter
            : AccessRole.Operator;
        Assert.Equal(expected, AccessRules.RoleFor(method));
    }

    [Theory]
    [InlineData("v1")]
    [InlineData("v1alpha")]
    public void Every_role_may_use_reflection(string version) =>
        Assert.Equal(
            AccessRole.Viewer,
            AccessRules.RoleFor($"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo")
        );

    [Fact]
    public void An_unlisted_method_requires_the_highest_role() =>
        Assert.Equal(AccessRole.Operator, AccessRules.RoleFor("/divco.v1.SweepService/Erase"));

    [Fact]
    public void A_token_allows_calls_up_to_its_role()
    {
        Assert.Equal("vera", Decide(_viewer, "Get").Holder?.Name);
        Assert.Null(Decide(_viewer, "Get").Refusal);
        Assert.Mentions(Decide(_viewer, "Stop").Refusal, "vera", "viewer", "/divco.v1.SweepService/Stop", "submitter");
        Assert.Null(Decide(_submitter, "Stop").Refusal);
        Assert.Null(Decide(_operator, "Stop").Refusal);
    }

    [Theory]
    [InlineData("alice", AccessRole.Submitter, "alice", null)]
    [InlineData("bob", AccessRole.Submitter, "alice", "only alice")]
    [InlineData("bob", AccessRole.Submitter, null, "only an operator")]
    [InlineData("olga", AccessRole.Operator, "alice", null)]
    [InlineData("olga", AccessRole.Operator, null, null)]
    public void A_sweep_is_changed_by_its_submitter_and_by_operators(
        string caller,
        AccessRole role,
        string? submitter,
        string? refusal
    )
    {
        var found = AccessRules.CheckMayChange(new Caller(caller) { Role = role }, "tau", submitter);
        Assert.Equal(refusal is null, found is null);
        Assert.Contains(refusal ?? "", found ?? "", StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(null)]
    [InlineData("")]
    [InlineData("Bearer ")]
    [InlineData("Bearer divco_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA")]
    [InlineData("Basic dmVyYTpzZWNyZXQ=")]
    public void Missing_and_unknown_tokens_are_refused(string? authorization)
    {
        var (holder, refusal) = AccessRules.Authorize(_tokens, authorization, "/divco.v1.SweepService/Get", _now);
        Assert.Null(holder);
        Assert.NotNull(refusal);
    }

    [Fact]
    public void An_expired_token_lets_nobody_in()
    {
        var (holder, refusal) = Decide(_expired, "Get");
        Assert.Null(holder);
        Assert.Mentions(refusal, "otto", "expired", "2026-11-23 12:00:00Z");
    }

    [Fact]
    public void The_hash_of_a_token_is_refused() =>
        Assert.Null(
            AccessRules
                .Authorize(_tokens, $"Bearer {AccessToken.Hash(_operator)}", "/divco.v1.SweepService/Get", _now)
                .Holder
        );

    [Fact]
    public void Every_wrong_line_of_a_token_file_is_told_and_no_token_is_repeated()
    {
        var token = TokenOf(4);
        var (tokens, errors) = TokenFile.Parse(
            "tokens",
            [
                "one two",
                $"vera chief {AccessToken.Hash(token)}",
                $"sam viewer {token}",
                AccessToken.CreateLine("a", AccessRole.Viewer, token),
                AccessToken.CreateLine("a", AccessRole.Viewer, token),
                AccessToken.CreateLine("b", AccessRole.Viewer, token) + " until=soon",
                AccessToken.CreateLine("c", AccessRole.Viewer, token) + " team=vision",
                "user d team=Ours!",
            ]
        );
        Assert.Equal(0, tokens.Count);
        Assert.Collection(
            errors,
            error => Assert.StartsWith("tokens, line 1:", error, StringComparison.Ordinal),
            error => Assert.Mentions(error, "line 2:", "'chief'", "role"),
            error => Assert.Mentions(error, "line 3:", "token"),
            error => Assert.Mentions(error, "line 5: a ", "already"),
            error => Assert.Mentions(error, "line 6:", "'until=soon'"),
            error => Assert.Mentions(error, "line 7:", "'team=vision'"),
            error => Assert.Contains("line 8: 'team=Ours!' is not", error, StringComparison.Ordinal)
        );
        Assert.DoesNotContain(errors, error => error.Contains(token, StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("", "# no limits", null)]
    [InlineData(" until=2027-01-31T00:00:00Z", "user vera team=vision", "vision")]
    public void A_token_may_have_an_expiry_time_and_its_user_a_team(string expiry, string limits, string? team)
    {
        var (tokens, _) = TokenFile.Parse("tokens", [$"vera viewer {AccessToken.Hash(_viewer)}{expiry}", limits]);
        var holder = tokens.Find(_viewer)!;
        Assert.Equal((team, expiry != ""), (holder.Team, holder.Until is not null));
    }

    [Theory]
    [InlineData("sam", AccessRole.Submitter, null, "vision", true)]
    [InlineData("vera", AccessRole.Viewer, "vision", "vision", true)]
    [InlineData("olga", AccessRole.Operator, null, "vision", true)]
    [InlineData("sue", AccessRole.Submitter, "speech", "vision", false)]
    [InlineData("sue", AccessRole.Submitter, null, null, false)]
    public void Logs_code_and_configs_are_for_the_submitter_their_team_and_operators(
        string name,
        AccessRole role,
        string? team,
        string? teamOfSweep,
        bool mayRead
    )
    {
        var sweep = new DivCo.Api.V1.Sweep { Status = new() { SubmittedBy = "sam" } };
        if (teamOfSweep is not null)
        {
            sweep.Status.Team = teamOfSweep;
        }

        Assert.Equal(mayRead, AccessRules.CheckMayReadPrivate(new(name) { Role = role, Team = team }, sweep) is null);
    }

    private static (TokenHolder? Holder, string? Refusal) Decide(string token, string method) =>
        AccessRules.Authorize(_tokens, $"Bearer {token}", $"/divco.v1.SweepService/{method}", _now);

    private static string TokenOf(byte value) => AccessToken.Create([.. Enumerable.Repeat(value, 32)]);
}
