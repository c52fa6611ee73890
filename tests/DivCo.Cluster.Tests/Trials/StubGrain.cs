using System.Reflection;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>A fake grain, so that a test needs no silo. One function answers all calls to the grain's interface.</summary>
public class StubGrain : DispatchProxy
{
    private Func<MethodInfo, object?[], object> _answer = null!;

    public static T Create<T>(Func<MethodInfo, object?[], object> answer)
        where T : class
    {
        var grain = Create<T, StubGrain>();
        ((StubGrain)(object)grain)._answer = answer;
        return grain;
    }

    protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) => _answer(targetMethod!, args!);
}
