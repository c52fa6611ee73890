using System.Net;
using DivCo.Cluster.Options;
using DivCo.Cluster.Server;
using DivCo.Formats;
using Grpc.Core;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace DivCo.Cluster.Tests.Server;

/// <summary>Tests which calls reach a service, and as whose.</summary>
public sealed class AccessGateTests
{
    private const string Remote = "192.0.2.1";

    private static readonly string _key = CreateToken(1),
        _viewer = CreateToken(2),
        _submitter = CreateToken(3);

    [Fact]
    public async Task A_caller_has_the_name_and_the_role_of_its_token()
    {
        var (viewer, _) = await Call("Get", _viewer, Remote);
        Assert.Equal(("vera", AccessRole.Viewer, false), (viewer!.Name, viewer.Role, viewer.IsOwner));

        var (submitter, _) = await Call("Submit", _submitter, Remote);
        Assert.Equal(("sam", AccessRole.Submitter, false), (submitter!.Name, submitter.Role, submitter.IsOwner));
    }

    [Fact]
    public async Task A_refused_call_never_reaches_the_service()
    {
        Assert.Equal((null, StatusCode.PermissionDenied), await Call("Submit", _viewer, Remote));
        Assert.Equal((null, StatusCode.Unauthenticated), await Call("Get", CreateToken(4), Remote));
        Assert.Equal((null, StatusCode.Unauthenticated), await Call("Get", token: null, "127.0.0.1"));
    }

    [Fact]
    public async Task The_key_only_counts_on_the_servers_own_machine()
    {
        Assert.True((await Call("Submit", _key, "127.0.0.1")).Caller!.IsOwner);
        Assert.Equal((null, StatusCode.Unauthenticated), await Call("Submit", _key, Remote));
    }

    [Fact]
    public async Task A_server_without_tokens_names_the_file_that_has_its_key()
    {
        using var keys = new TemporaryFolder();
        var key = new ClusterKey(_key);
        Assert.Null(key.SaveForClients(7000, ["/proc/keys-of-divco", keys.Path]));
        using var limits = new RateLimits();
        var gate = new AccessGate(new(NullLogger<AccessLog>.Instance), limits, TimeProvider.System, key);
        var call = new DefaultHttpContext();
        call.Connection.RemoteIpAddress = IPAddress.Loopback;

        await gate.Authenticate(call, _ => Task.CompletedTask);

        var file = Uri.UnescapeDataString(call.Response.Headers["grpc-message"].ToString()).Split(' ')[^1];
        Assert.Equal(_key, File.ReadAllText(file).Trim());
    }

    private static string CreateToken(byte value) => AccessToken.Create([.. Enumerable.Repeat(value, 32)]);

    /// <returns>The caller that the service sees, or null if the call was refused; and the status.</returns>
    private static async Task<(Caller? Caller, StatusCode Status)> Call(string method, string? token, string address)
    {
        string[] lines =
        [
            AccessToken.CreateLine("vera", AccessRole.Viewer, _viewer),
            AccessToken.CreateLine("sam", AccessRole.Submitter, _submitter),
        ];
        var time = new FakeTimeProvider();
        var tokens = new CurrentTokens(
            TokenFile.Parse("tokens", lines).Tokens!,
            time,
            NullLogger<CurrentTokens>.Instance
        );
        using var limits = new RateLimits();
        var gate = new AccessGate(new(NullLogger<AccessLog>.Instance), limits, time, new(_key), tokens: tokens);

        var call = new DefaultHttpContext();
        call.Connection.RemoteIpAddress = IPAddress.Parse(address);
        call.Request.Path = $"/divco.v1.SweepService/{method}";
        call.Request.Headers.Authorization = token is null ? null : $"Bearer {token}";
        Caller? caller = null;
        await gate.Authenticate(call, admitted =>
        {
            caller = AccessGate.CallerOf(admitted);
            return Task.CompletedTask;
        });
        return (caller, Enum.Parse<StatusCode>(call.Response.Headers["grpc-status"].SingleOrDefault() ?? "0"));
    }
}
