using Mono.Cecil;

namespace DivCo.Architecture.Tests;

/// <summary>The client's calls into DivCo.Formats, most of which is for Linux. The analyzer for platforms doesn't follow them.</summary>
public sealed class PortableClientTests
{
    /// <summary>The methods that check the operating system before they use Unix.</summary>
    private static readonly string[] _guarded = ["FindLocalKey", "ThrowIfUntrustedUser", "OpenPart", "IsSpecial"];

    [Fact]
    public void The_client_reaches_libc_and_Unix_modes_only_after_it_has_checked_the_system() =>
        Assert.Empty(FindUnixCalls(skipped: _guarded));

    [Fact]
    public void Existing_calls_are_found() =>
        Assert.Superset(new HashSet<string> { "GetEffectiveUser", "set_UnixCreateMode" }, FindUnixCalls(skipped: []));

    private static HashSet<string> FindUnixCalls(string[] skipped)
    {
        using var resolver = new DefaultAssemblyResolver();
        resolver.AddSearchDirectory(AppContext.BaseDirectory);
        var client = resolver.Resolve(AssemblyNameReference.Parse("DivCo.Client")).MainModule;
        var roots = client.Types.Where(type => type.Name != "PortHolder");
        Queue<MethodReference> next = new(roots.SelectMany(type => type.Methods));
        HashSet<string> seen = [];
        HashSet<string> found = [];
        while (next.TryDequeue(out var called))
        {
            var own = called.DeclaringType.FullName.StartsWith("DivCo.") ? called.Resolve() : null;
            if (called.FullName.Contains("UnixFileMode") || own is { IsPInvokeImpl: true })
            {
                found.Add(called.Name);
            }
            else if (own is { HasBody: true } && skipped.Contains(own.Name))
            {
                Assert.Contains(ListCalls(own), one => one.DeclaringType.Name == nameof(OperatingSystem));
            }
            else if (own is { HasBody: true } && seen.Add(own.FullName))
            {
                ListCalls(own).ForEach(next.Enqueue);
            }
        }

        return found;
    }

    /// <summary>Lists what a method calls, including the state machine of an async method and the initializer of its class.</summary>
    private static List<MethodReference> ListCalls(MethodDefinition method) =>
        [
            .. method.Body.Instructions.Select(one => one.Operand).OfType<MethodReference>(),
            .. method
                .DeclaringType.NestedTypes.Where(type => type.Name.StartsWith($"<{method.Name}>"))
                .SelectMany(type => type.Methods),
            .. method.DeclaringType.Methods.Where(one => one is { IsConstructor: true, IsStatic: true }),
        ];
}
