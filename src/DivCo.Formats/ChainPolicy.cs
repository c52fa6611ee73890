using System.Security.Cryptography.X509Certificates;

namespace DivCo.Formats;

/// <summary>Policies with which .NET validates a peer's certificate and its intermediate authorities.</summary>
public static class ChainPolicy
{
    /// <summary>Returns a policy that trusts these root authorities instead of the system's.</summary>
    public static X509ChainPolicy TrustOnly(X509Certificate2Collection authorities)
    {
        var policy = new X509ChainPolicy
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            RevocationMode = X509RevocationMode.NoCheck,
        };
        policy.CustomTrustStore.AddRange(authorities);
        return policy;
    }
}
