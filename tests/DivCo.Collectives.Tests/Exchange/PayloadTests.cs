using DivCo.Collectives.Exchange;

namespace DivCo.Collectives.Tests.Exchange;

public sealed class PayloadTests
{
    [Fact]
    public void A_payload_is_revoked_together_with_its_loan()
    {
        var loan = new Loan(lender: 0);
        float[] buffer = [1, 2, 3, 4];
        var payload = Payload.Lend(buffer, 1..3, loan);
        Assert.Equal([2f, 3f], payload.As<float>().ToArray());
        Assert.False(payload.Loan.IsRevoked);
        loan.Revoke();
        Assert.True(payload.Loan.IsRevoked);
        payload.Release();
    }
}
