using System.Net;
using DivCo.Api.V1;
using DivCo.Formats;
using Grpc.Core;
using Grpc.Net.Client;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>A cluster with two users. Only the user who submitted a sweep may change it, both through the API and in a browser.</summary>
public sealed class OwnerTests
{
    private static readonly string _alice = AccessToken.Create([.. Enumerable.Repeat((byte)1, 32)]),
        _bob = AccessToken.Create([.. Enumerable.Repeat((byte)2, 32)]);

    private static CancellationToken Cancellation => TestContext.Current.CancellationToken;

    [Fact]
    [Trait("speed", "long")]
    public async Task A_sweep_is_changed_stopped_and_deleted_by_its_submitter_and_by_operators_alone()
    {
        await using var scenario = new Scenario();
        var tokens = scenario.Write(
            "tokens",
            $"{AccessToken.CreateLine("alice", AccessRole.Submitter, _alice)}\nuser alice team=vision\n{AccessToken.CreateLine("bob", AccessRole.Submitter, _bob)}\n"
        );
        string[] options = ["--tokens", tokens, "--devices", "sim:1", "--sim-step", "1s"];
        var north = await scenario.Server("north", options: options);
        using var channel = GrpcChannel.ForAddress(north.Address);
        var alice = As(_alice, channel);
        var bob = As(_bob, channel);
        scenario.Environment["DIVCO_TOKEN"] = _alice;
        await scenario.Submit(Specs.Tiny(steps: 100_000, workers: 1), "--id", "hers");
        scenario.Environment.Remove("DIVCO_TOKEN");

        Func<string, AsyncUnaryCall<Sweep>>[] changes =
        [
            id => bob.StopAsync(new StopRequest { Id = id }, cancellationToken: Cancellation),
            id => bob.StopAsync(new StopRequest { Id = $"{id}/0" }, cancellationToken: Cancellation),
            id => bob.ResumeAsync(new ResumeRequest { Id = id }, cancellationToken: Cancellation),
            id => bob.ExtendAsync(new ExtendRequest { Id = id, MoreTrials = 1 }, cancellationToken: Cancellation),
        ];
        foreach (var change in changes)
        {
            await MustBeRefused(() => change("hers").ResponseAsync);
        }

        await MustBeRefused(() =>
            bob.DeleteAsync(new DeleteSweepRequest { Id = "hers" }, cancellationToken: Cancellation).ResponseAsync
        );
        var hers = await bob.GetAsync(new() { Id = "hers", WithCall = true }, cancellationToken: Cancellation);
        hers.Spec.Trial.Steps *= 2;
        var longer = new SubmitRequest
        {
            Id = "hers",
            Spec = hers.Spec,
            Call = hers.Call,
            Continues = hers.Status.SubmittedAt,
        };
        await MustBeRefused(() => bob.SubmitAsync(longer, cancellationToken: Cancellation).ResponseAsync);
        var listed = await scenario.Run("list", "--output", "json");
        var status = listed.Json.GetProperty("sweeps")[0].GetProperty("status");
        Assert.Equal("alice", status.GetProperty("submitted_by").GetString());
        Assert.Equal("vision", status.GetProperty("team").GetString());

        // Bob's browser must get the same refusal, even from a server other than the one where he logged in.
        var south = await scenario.Server("south", options: options);
        using var browser = await BoardClient.LogIn(north.Address, "token", _bob);
        Assert.Contains("hers", await Get(browser, south), StringComparison.Ordinal);
        using var stop = new FormUrlEncodedContent([]);
        using var refused = await browser.PostAsync(new Uri(south.Address, "sweeps/hers/stop"), stop, Cancellation);
        Assert.Equal(HttpStatusCode.Forbidden, refused.StatusCode);
        Assert.Mentions(await refused.Content.ReadAsStringAsync(Cancellation), "alice", "operator");

        // The cluster's records contain the browser session, so the session survives
        // the server that created it. The records must not contain the token.
        await north.Kill();
        var shown = "";
        await Deadline.Until(
            "the other server to take over",
            async () =>
            {
                shown = await Get(browser, south);
                return shown.Contains("hers", StringComparison.Ordinal) ? shown : null;
            },
            instead: () => shown
        );
        var records = Directory
            .EnumerateFiles(scenario.Data, "*", SearchOption.AllDirectories)
            .Where(file => !file.Contains("/members/", StringComparison.Ordinal)); // locked by the servers
        Assert.All(records, file => Assert.DoesNotContain(_bob, File.ReadAllText(file), StringComparison.Ordinal));

        // The submitter may stop the sweep, and the user who runs the server may delete it.
        using var other = GrpcChannel.ForAddress(south.Address);
        await As(_alice, other).StopAsync(new StopRequest { Id = "hers" }, cancellationToken: Cancellation);
        await scenario.Sweep("hers").WaitUntil("stop", sweep => sweep.Status.State == State.Stopped);
        (await scenario.Run("delete", "hers", "--yes")).MustSucceed();
    }

    private static SweepService.SweepServiceClient As(string token, GrpcChannel channel) =>
        new(new Identity("", token).Authorize(channel.CreateCallInvoker()));

    private static async Task MustBeRefused(Func<Task> change)
    {
        var refused = await Assert.ThrowsAsync<RpcException>(change);
        Assert.Equal(StatusCode.PermissionDenied, refused.StatusCode);
        Assert.Mentions(refused.Status.Detail, "hers", "alice");
    }

    private static async Task<string> Get(HttpClient browser, Server server)
    {
        using var page = await browser.GetAsync(server.Address, Cancellation);
        return await page.Content.ReadAsStringAsync(Cancellation);
    }
}
