using System.Reflection;
using System.Xml.Linq;
using DivCo.Client;

namespace DivCo.Architecture.Tests;

/// <summary>The types and calls that a user of the package DivCo.Client sees.</summary>
public sealed class ClientSurfaceTests
{
    private static readonly Type[] _types = typeof(ClusterClient).Assembly.GetExportedTypes();

    [Fact]
    public void The_client_has_few_public_types() =>
        Assert.Equal(
            ["ClientException", "ClusterClient", "Credentials", "Download", "LeftOutFile", "RpcExceptionExtensions"],
            _types.Select(type => type.Name).Order(StringComparer.Ordinal)
        );

    [Fact]
    public void Each_asynchronous_call_ends_in_Async_and_takes_an_optional_token_last()
    {
        var calls = _types.SelectMany(type => type.GetMethods()).Where(IsAsynchronous).ToList();
        Assert.Equal(
            [
                "DownloadAsync",
                "ExportAsync",
                "FollowAsync",
                "GetSweepAsync",
                "GetTrialAsync",
                "ListCheckpointsAsync",
                "ListDevicesAsync",
                "ListSweepsAsync",
                "StopAsync",
                "SubmitAsync",
            ],
            calls.Select(call => call.Name).Order(StringComparer.Ordinal)
        );
        Assert.All(calls.Select(call => call.GetParameters()[^1]), last =>
            Assert.Equal(
                (typeof(CancellationToken), "cancellationToken", true),
                (last.ParameterType, last.Name, last.IsOptional)
            )
        );
    }

    [Fact]
    public void No_signature_needs_the_implementation()
    {
        var methods = _types.SelectMany(type => type.GetMethods()).ToList();
        var parameters = _types
            .SelectMany(type => type.GetConstructors())
            .Concat<MethodBase>(methods)
            .SelectMany(method => method.GetParameters());
        var used = parameters
            .Select(parameter => parameter.ParameterType)
            .Concat(methods.Select(method => method.ReturnType))
            .Concat(_types.Select(type => type.BaseType!))
            .SelectMany(type => type.GenericTypeArguments.Append(type));
        Assert.DoesNotContain(used, type => type.Assembly.GetName().Name == "DivCo.Formats");
    }

    [Fact]
    public void Users_compile_only_against_the_generated_API()
    {
        var visible = XDocument
            .Load(Repository.PathOf("src/DivCo.Client/DivCo.Client.csproj"))
            .Descendants("ProjectReference")
            .Where(reference => (string?)reference.Attribute("PrivateAssets") != "compile")
            .Select(reference => Path.GetFileNameWithoutExtension(reference.Attribute("Include")!.Value));
        Assert.Equal(["DivCo.Api"], visible);
        Assert.All(Assembly.Load("DivCo.Api").GetExportedTypes(), type => Assert.Equal("DivCo.Api.V1", type.Namespace));
    }

    private static bool IsAsynchronous(MethodInfo method) =>
        method.ReturnType.GetMethod("GetAwaiter") is not null
        || method.ReturnType.GetMethod("GetAsyncEnumerator") is not null;
}
